"""The daemon frees the annotations of functions, and keeps those that it reads."""

import subprocess
import sys

PROGRAM = """
from typing import get_type_hints
from pyswarm.__main__ import prepare_daemon_imports

prepare_daemon_imports()
from core.backoff import Backoff
from core.model import Task
from core.words import pluralize
from manager.control.calls import LEADER_CALLS

assert pluralize.__annotations__ == Backoff.next.__annotations__ == {}
assert get_type_hints(Task)["id"] is str
arguments = LEADER_CALLS["create_service"].arguments
assert "spec" in arguments._signature.parameters
assert all(parameter.annotation is not parameter.empty for parameter in [*arguments._signature.parameters.values()][1:])
"""


def test_only_annotations_of_classes_and_of_the_control_api_stay() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
