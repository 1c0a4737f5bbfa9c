import re
import sys
from pathlib import Path

import pytest

from core.programs import run_program

PROJECT = Path(__file__).parents[3]
DAEMON = ("core", "identity", "ingress", "manager", "raft", "worker", "pyswarm/daemon")


def test_program_gets_input_and_its_output_may_be_invalid_text() -> None:
    done = run_program(["sh", "-c", r"cat; printf '\377' >&2; exit 3"], "hello")
    assert (done.returncode, done.stdout, done.stderr) == (3, "hello", "\ufffd")


def test_program_that_hangs_is_killed_and_fails_with_the_reason() -> None:
    done = run_program([sys.executable, "-c", "import time; time.sleep(3600)"], timeout=0.1)
    assert done.returncode
    assert done.stderr.endswith("did not end within 0.1 s")


def test_missing_program_raises(tmp_path) -> None:
    with pytest.raises(FileNotFoundError):
        run_program([str(tmp_path / "missing")])


def test_daemon_waits_for_programs_only_through_the_runner() -> None:
    waits = re.compile(r"subprocess\.(run|call|check_call|check_output)\b|os\.system\(")
    files = [file for folder in DAEMON for file in (PROJECT / folder).rglob("*.py")]
    assert [str(file.relative_to(PROJECT)) for file in files if waits.search(file.read_text())] == ["core/programs.py"]
