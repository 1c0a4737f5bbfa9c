"""Calls whose effect would surprise the client, because the engine does not support the client's API version."""

import json
from contextlib import nullcontext
from urllib.parse import parse_qs, urlencode

import pytest

from worker.engine_calls.compatibility import UnsupportedCall, adapt, refuse_ignored_limits


@pytest.mark.parametrize(
    ("method", "path", "client_version", "engine_version"),
    [
        ("POST", "/volumes/prune", "1.42", "1.41"),
        ("POST", "/volumes/prune?filters=%7B%22label%22%3A%5B%22a%22%5D%7D", "1.46", "1.41"),
        ("POST", "/volumes/prun%65", "1.46", "1.41"),
        ("POST", "/volumes/prune", "1.41", "1.44"),
        ("POST", "/build/prune?all=1&reserved-space=1000", "1.48", "1.47"),
        ("POST", "/build/prune?min-free-space=1000", "1.50", "1.41"),
        ("DELETE", "/images/example.com/web?platforms=%7B%7D", "1.50", "1.49"),
    ],
)
def test_call_is_refused_if_the_engine_would_remove_unexpected_objects(method, path, client_version, engine_version):
    with pytest.raises(
        UnsupportedCall, match=f"no (volume|build cache|image) was removed.*API version {engine_version}"
    ):
        adapt(method, path, client_version, engine_version)


@pytest.mark.parametrize(
    ("method", "path", "client_version", "engine_version"),
    [
        ("POST", "/volumes/prune", "1.46", "1.42"),
        ("POST", "/volumes/prune", "1.40", "1.41"),
        ("POST", "/build/prune?keep-storage=1000", "1.50", "1.41"),
        ("DELETE", "/images/web?force=1", "1.50", "1.41"),
        ("DELETE", "/volumes/prune", "1.46", "1.41"),
        ("GET", "/images/web/json?platforms=1", "1.50", "1.41"),
    ],
)
def test_call_with_the_same_effect_in_both_versions_is_unchanged(method, path, client_version, engine_version):
    assert adapt(method, path, client_version, engine_version) == path


@pytest.mark.parametrize(
    ("filters", "sent"),
    [
        ({"all": ["true"]}, {}),
        ({"all": {"1": True}, "label": ["a=b+c"]}, {"label": ["a=b+c"]}),
        ({"all": ["false"]}, None),
        ({"all": {"true": False}}, None),
        ({"label": ["all"]}, None),
        ([], None),
    ],
)
def test_volume_prune_is_sent_to_an_old_engine_without_the_all_filter(filters, sent):
    path = f"/volumes/prune?{urlencode({'filters': json.dumps(filters)})}"
    with nullcontext() if sent is not None else pytest.raises(UnsupportedCall):
        _, _, query = adapt("POST", path, "1.46", "1.41").partition("?")
        assert json.loads(parse_qs(query)["filters"][0]) == sent
    assert adapt("POST", path, "1.46", "1.42") == path


@pytest.mark.parametrize(
    ("agent", "refused"), [("Docker-Client/28.2.2 (linux)", True), ("Docker-Client/20.10.24", False)]
)
def test_volume_prune_is_refused_if_the_user_confirmed_only_anonymous_volumes(agent, refused):
    """Since release 23, `docker system prune --volumes` asks only about anonymous volumes.

    An engine with API 1.41 would remove named volumes too.
    """
    with pytest.raises(UnsupportedCall, match="docker volume rm") if refused else nullcontext():
        adapt("POST", "/volumes/prune", "1.41", "1.41", agent)
    adapt("POST", "/volumes/prune", "1.46", "1.46", agent)


@pytest.mark.parametrize(
    ("options", "engine_version", "refused"),
    [
        ({"VolumeOptions": {"Subpath": "public"}}, "1.41", True),
        ({"volumeoptions": {"subpath": "public"}}, "1.44", True),
        ({"VolumeOptions": {"Subpath": "public"}}, "1.45", False),
        ({"VolumeOptions": {"Subpath": ""}}, "1.41", False),
        ({"BindOptions": {"ReadOnlyForceRecursive": True}}, "1.43", True),
        ({"BindOptions": {"ReadOnlyForceRecursive": False}}, "1.43", False),
    ],
)
def test_mount_option_is_refused_if_the_engine_ignores_it(options, engine_version, refused):
    container = json.dumps({"Image": "busybox", "HostConfig": {"Mounts": [{"Type": "volume", **options}]}}).encode()
    with pytest.raises(UnsupportedCall, match="was not created") if refused else nullcontext():
        refuse_ignored_limits(container, engine_version)


@pytest.mark.parametrize("body", [b"", b"null", b"[]", b'{"HostConfig": 1}', b"\xff", b"[" * 100_000])
def test_malformed_body_is_passed_on_for_the_engine_to_refuse(body):
    assert refuse_ignored_limits(body, "1.41") is None
