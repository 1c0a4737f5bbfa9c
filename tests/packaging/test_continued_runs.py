"""An interrupted run of the tests continues with the files that had not ended, and forgets no failure."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROJECT = Path(__file__).parents[2]
TEST = """
import os, signal, time, pytest
from pathlib import Path

def ran(name):
    with open("ran", "a") as file:
        print(name, file=file)

def interrupt_once():
    if not Path("interrupted").exists():
        Path("interrupted").touch()
        while "ended" not in "".join(file.read_text() for file in Path().rglob("*.files")):
            time.sleep(0.05)
        os.killpg(0, signal.SIGKILL)
"""
INTERRUPTED = "def test_1(): ran('b1')\ndef test_2(): interrupt_once(); ran('b2')\n"


def run(folder, *command, **environment):
    """Run the command in its own process group. Return its result and the names that it has added to the file `ran`."""
    (folder / "ran").write_text("")
    environment |= {"PATH": os.environ["PATH"], "PYTHONPATH": str(PROJECT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, start_new_session=True)
    return done, (folder / "ran").read_text().split()


def run_files(folder):
    arguments = ("--progress=merge.files", "-p", "xdist", "-n", "1", "--dist", "loadfile")
    return run(folder, sys.executable, "-m", "tests.run", *arguments)


def interrupted_run(folder, first_test):
    (folder / "test_a.py").write_text(f"{TEST}def test_1(): ran('a1'); {first_test}\ndef test_2(): ran('a2')\n")
    (folder / "test_b.py").write_text(TEST + INTERRUPTED)
    done, ran = run_files(folder)
    assert (done.returncode, ran) == (-9, ["a1", "a2", "b1"]), done.stdout + done.stderr


def test_run_continues_with_the_first_test_of_the_interrupted_file(tmp_path):
    interrupted_run(tmp_path, "pass")
    done, ran = run_files(tmp_path)
    assert (done.returncode, ran) == (0, ["b1", "b2"]), done.stdout
    done, ran = run_files(tmp_path)
    assert (done.returncode, ran) == (0, []), done.stdout


@pytest.mark.parametrize("first_test", ["assert False", "pytest.skip()"])
def test_failure_before_the_interruption_fails_the_continued_run(tmp_path, first_test):
    interrupted_run(tmp_path, first_test)
    done, ran = run_files(tmp_path)
    assert (done.returncode, ran) == (1, ["b1", "b2"])
    assert done.stdout.endswith("failed before the interruption: test_a.py::test_1\n")
