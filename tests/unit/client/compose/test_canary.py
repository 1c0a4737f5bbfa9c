"""The key `x-canary`."""

from pathlib import Path

import pytest

from core.clock import SECOND
from core.settings.canary import FAMILY, Canary
from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.output import compose_file
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check
from tests.support.compose_files import WEB, loaded


def canary_in(stack: Stack) -> Canary | None:
    return FAMILY.read(service_body(stack, "shop", "web")["Labels"])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{steps: [10, 50], interval: 2m, max_errors: 0.5%}", Canary((10, 50), 120 * SECOND, 0.5)),
        ("{steps: [0], promote: manual, max_errors: 0, x-note: text}", Canary((0,), max_errors=0, is_manual=True)),
        ("{steps: [5%, '${SHARE:-20}']}", Canary((5, 20))),
        ("{steps: '10, 50'}", Canary((10, 50))),
        ("{steps: 10}", Canary((10,))),
        ("", None),
    ],
)
def test_settings_become_labels_and_survive_stack_config(tmp_path: Path, text: str, expected: Canary | None) -> None:
    stack = loaded(tmp_path, f"{WEB}    x-canary: {text}")
    assert canary_in(stack) == expected
    assert canary_in(loaded(tmp_path, compose_file(stack, escape=True))) == expected


def test_later_file_replaces_the_steps_and_keeps_other_settings(tmp_path: Path) -> None:
    files = (f"{WEB}    x-canary: {text}" for text in ("{steps: [10, 50], interval: 5s}", "{steps: [0, 100]}"))
    assert canary_in(loaded(tmp_path, *files)) == Canary((0, 100), 5 * SECOND)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("steps: [50, 10]", "5: services.web.x-canary.steps: invalid canary steps '50,10'"),
        ("steps: [10, 10]", "5: .*invalid canary steps"),
        ("steps: [101]", "5: .*invalid canary steps"),
        ("steps: [0.1]", "5: .*invalid canary steps"),
        ("steps: []", "5: .*invalid canary steps"),
        ("steps: [{weight: 10}]", "5: .*invalid canary steps"),
        ("interval: 2m", "4: services.web.x-canary: a canary needs steps"),
        ("interval: 120", "5: .*invalid canary interval '120'"),
        ("interval: 0s", "5: .*at least 1s"),
        (f"interval: {'9' * 5000}s", "5: .*invalid canary interval"),
        ("max_errors: 0.01", "5: .*a percentage with its sign"),
        ("max_errors: 101%", "5: .*invalid canary max_errors"),
        ("max-errors: 1%", "5: .*unknown canary setting 'max-errors'"),
        ("promote: true", "5: .*use auto or manual"),
        ("[10, 50]", "4: .*write it like"),
    ],
    ids=lambda text: text[:30],
)
def test_error_has_the_line(tmp_path: Path, text: str, error: str) -> None:
    with pytest.raises(StackError, match=rf"0\.yml:{error}"):
        canary_in(loaded(tmp_path, f"{WEB}    x-canary:\n      {text}\n"))


@pytest.mark.parametrize("text", ["{x-canary: {steps: [10]}}", "{update_config: {x-canary: {steps: [10]}}}"])
def test_misplaced_key_gets_a_warning(tmp_path: Path, text: str) -> None:
    (warning,) = check(loaded(tmp_path, f"{WEB}    deploy: {text}"))
    assert "outside `deploy`" in warning
