"""Output of `explain`."""

import json

import pytest

from pyswarm.cli.service.explain import print_explanation


@pytest.mark.parametrize("shown_as", ["table", "json"])
def test_control_characters_in_names_and_errors_are_escaped(shown_as: str, capsys: pytest.CaptureFixture[str]) -> None:
    node = {"Hostname": "vm\x1b[2J", "Objections": [], "Failures": "1 task failed: \x9b2J"}
    found = {"Message": "waits: \x1b]0;title\x07", "Nodes": [node]}
    print_explanation(found, shown_as)
    printed = capsys.readouterr().out
    assert not {"\x1b", "\x9b", "\x07"} & set(printed)
    if shown_as == "json":
        assert json.loads(printed) == found
