import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.cli.main import COMMANDS
from pyswarm.client.formatting import (
    capitalised,
    ellipsis,
    go_time,
    natural_sort_key,
    seconds_of,
    short_image_name,
    tagged_image_name,
    with_own_commands,
)
from pyswarm.common.durations import duration_in_words
from pyswarm.daemon.node_api import AlreadyInSwarm, NotManager, SwarmLocked

HOUR = 3600
DAY = 24 * HOUR


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (-5, "Less than a second"),
        (0.9, "Less than a second"),
        (1, "1 second"),
        (59, "59 seconds"),
        (60, "About a minute"),
        (119, "About a minute"),
        (120, "2 minutes"),
        (59 * 60 + 59, "59 minutes"),
        (HOUR, "About an hour"),
        (1.5 * HOUR, "2 hours"),
        (47 * HOUR, "47 hours"),
        (2 * DAY, "2 days"),
        (13 * DAY, "13 days"),
        (14 * DAY, "2 weeks"),
        (59 * DAY, "8 weeks"),
        (60 * DAY, "2 months"),
        (729 * DAY, "24 months"),
        (730 * DAY, "2 years"),
    ],
)
def test_duration_has_dockers_wording(seconds, text):
    assert duration_in_words(seconds) == text


def test_times_keep_nanoseconds():
    assert go_time("2026-11-21T07:06:22.478174079Z") == "2026-11-21 07:06:22.478174079 +0000 UTC"
    assert go_time("2026-11-21T07:06:20Z") == "2026-11-21 07:06:20 +0000 UTC"
    assert go_time("2026-11-21T09:06:20.50+02:00") == "2026-11-21 07:06:20.5 +0000 UTC"
    assert seconds_of("1970-01-01T00:00:01.5Z") == 1.5
    assert seconds_of("nonsense") == 0


def test_names_are_sorted_naturally():
    assert sorted(["web.10", "web.2", "web.1", "api"], key=natural_sort_key) == ["api", "web.1", "web.2", "web.10"]


@given(st.text(), st.integers(2, 40))
def test_shortened_text_with_its_ellipsis_fits_the_limit(text, limit):
    shown = ellipsis(text, limit)
    assert len(shown) <= limit
    assert shown == text or (shown.endswith("…") and text.startswith(shown[:-1]))


def test_states_are_capitalised_and_image_names_are_normalized():
    assert (capitalised("rEADY"), capitalised("")) == ("Ready", "")
    assert short_image_name("docker.io/library/busybox:1@sha256:abc") == "busybox:1"
    assert short_image_name(f"pyswarm.invalid/shop/web@sha256:{'ab' * 32}") == "pyswarm.invalid/shop/web@abababababab"
    assert short_image_name("host:5000/busybox@sha256:abc") == "host:5000/busybox@sha256:abc"
    assert tagged_image_name("docker.io/library/busybox") == "busybox:latest"
    assert tagged_image_name("host:5000/busybox") == "host:5000/busybox:latest"
    assert [tagged_image_name(image) for image in ("busybox:1", "a/b@sha256:c")] == ["busybox:1", "a/b@sha256:c"]


@pytest.mark.parametrize("error", [AlreadyInSwarm(), NotManager(in_swarm=False), SwarmLocked()], ids=repr)
def test_error_recommends_commands_that_pyswarm_has(error):
    message = with_own_commands(error.message)
    assert "docker" not in message
    recommended = re.findall(r'"pyswarm (\S+)"', message)
    assert recommended
    assert set(recommended) <= COMMANDS.keys()


def test_only_double_quoted_swarm_commands_are_replaced():
    message = "docker plugin install x there; \"docker run\" says 'docker swarm init'"
    assert with_own_commands(message) == message
