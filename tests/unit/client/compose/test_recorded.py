"""The loader reads each recorded project as the real Docker Compose has. This needs no Compose."""

import json

import pytest

from pyswarm.client.compose.load import load
from tests.support.compose_meaning import differences, of_compose, of_stack
from tests.support.data.compose_recordings import ROOT, recordings, write_project

RECORDINGS = recordings()


@pytest.mark.parametrize("name", RECORDINGS)
def test_project_has_the_meaning_that_compose_has_printed(name, tmp_path, monkeypatch):
    recording, root = RECORDINGS[name], tmp_path.resolve()
    folder = write_project(root, recording["files"])
    monkeypatch.chdir(folder)
    stack = load(recording["paths"], {"HOME": str(folder / "home"), **recording["variables"]})
    printed = json.loads(json.dumps(recording["printed"]).replace(ROOT, str(root)))
    assert printed["services"]
    assert list(differences(of_stack(stack, printed["name"]), of_compose(printed))) == []
