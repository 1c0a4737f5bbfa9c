"""A suite keeps the result of each file, continues with those that have not passed, and is invalid if it is starved."""

import json
import os
import subprocess
import sys
from io import BytesIO
from pathlib import Path

import pytest
import yaml

from tests import starvation, suites
from tests.support.lab.timing import ABOUT_TIMING

PROJECT = Path(__file__).parents[2]
RESULTS = "build/test-results/alone.json"
HEAD = f"""
import os, signal, time, pytest
from pathlib import Path
pytestmark = pytest.mark.alone

def ran(name):
    with open("ran", "a") as file:
        print(name, file=file)

def is_first_try():
    is_first = not Path("tried").exists()
    Path("tried").touch()
    return is_first

def interrupt():
    while "test_a" not in Path("{RESULTS}").read_text():
        time.sleep(0.05)
    os.killpg(0, signal.SIGKILL)

def starve():
    os.kill(os.getppid(), signal.SIGSTOP)
    time.sleep(5)
    os.kill(os.getppid(), signal.SIGCONT)
    time.sleep(3)
"""
# These tests must not depend on the load of the machine.
WITHOUT_PROBES = "import math, tests.starvation\ntests.starvation.LONGEST_PROBE = math.inf\n"
WITHOUT_KERNEL_LOG = "import tests.starvation\ntests.starvation.KERNEL_LOG = tests.starvation.Path('missing')\n"


def write(folder, **bodies):
    for name, body in bodies.items():
        (folder / f"test_{name}.py").write_text(f"{HEAD}def test_1(): ran('{name}1')\ndef test_2():\n    {body}\n")


def run(folder, *arguments, settings=WITHOUT_PROBES):
    """Run the suite in its own process group. Return its result and the names that it has added to the file `ran`."""
    (folder / "ran").write_text("")
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(PROJECT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    environment["CI"] = "1"
    main = f"{WITHOUT_KERNEL_LOG}{settings}import runpy\nrunpy.run_module('tests.run', run_name='__main__')"
    command = [sys.executable, "-c", main, "--suite=alone", "-p", "xdist", *arguments]
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -p tests.tiers\n")
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, start_new_session=True)
    return done, (folder / "ran").read_text().split()


def outcomes(folder):
    return {file: result["outcome"] for file, result in json.loads((folder / RESULTS).read_text()).items()}


def test_interrupted_suite_continues_with_the_first_test_of_the_interrupted_file(tmp_path):
    write(tmp_path, a="pass", b="is_first_try() and interrupt()")
    done, ran = run(tmp_path)
    assert (done.returncode, ran) == (-9, ["a1", "b1"]), done.stdout + done.stderr
    done, ran = run(tmp_path, "--continue")
    assert (done.returncode, ran) == (0, ["b1"]), done.stdout
    done, ran = run(tmp_path, "--continue")
    assert (done.returncode, ran) == (0, []), done.stdout
    assert run(tmp_path)[1] == ["a1", "b1"]


@pytest.mark.parametrize("failing", ["assert False", "pytest.skip()", "os._exit(1)"])
@pytest.mark.release
def test_continued_suite_repeats_only_the_file_that_has_failed(tmp_path, failing):
    write(tmp_path, a="pass", b=failing)
    done, _ = run(tmp_path)
    assert done.returncode == 1, done.stdout
    assert "failed: test_b.py\n    test_b.py::test_2\n" in done.stdout
    assert outcomes(tmp_path) == {"test_a.py": "passed", "test_b.py": "failed"}
    write(tmp_path, b="pass")
    done, ran = run(tmp_path, "--continue")
    assert (done.returncode, ran) == (0, ["b1"]), done.stdout


def test_second_try_is_listed_and_the_first_failure_is_kept(tmp_path):
    write(tmp_path, a="assert not is_first_try(), 'the cause'")
    done, _ = run(tmp_path)
    assert done.returncode == 0, done.stdout
    assert "AssertionError: the cause" in (tmp_path / "build/test-results/alone/test_a.txt").read_text()
    for output in (done.stdout, run(tmp_path, "--continue")[0].stdout):
        assert "passed at the second try: test_a.py\n    test_a.py::test_2\n" in output


@pytest.mark.parametrize("body", ["starve()", "starve(); assert False"])
@pytest.mark.release
def test_starved_suite_has_neither_passed_nor_failed(tmp_path, body):
    write(tmp_path, a=body)
    done, _ = run(tmp_path, settings="")
    assert done.returncode == os.EX_TEMPFAIL, done.stdout
    assert "s of work took" in done.stdout
    assert "suite alone: invalid" in done.stdout
    assert outcomes(tmp_path) == {"test_a.py": "invalid"}


def test_suite_fails_if_a_file_cannot_be_imported(tmp_path):
    write(tmp_path, a="pass", b="no python")
    assert run(tmp_path)[0].returncode == 1


def test_suite_refuses_single_tests(tmp_path):
    assert "a suite keeps the results of whole files" in run(tmp_path, "test_a.py::test_1")[0].stderr


def test_stall_of_the_kernel_counts_from_before_its_report(monkeypatch):
    monkeypatch.setattr(starvation.time, "time", lambda: 1000.0)
    machine = starvation.Starvation()
    machine.follow(BytesIO(b"0,2,3,-;BUG: workqueue lockup - pool cpus=1 stuck for 33s!\n"))
    machine.follow(BytesIO(b"6,1,2,-;eth0: link up\n"))
    [evidence] = machine.during(700.0, 1010.0)
    assert evidence.endswith("the kernel reported: workqueue lockup")
    assert machine.during(940.0, 990.0)
    assert not machine.during(1001.0, 1100.0)
    assert not machine.during(700.0, 800.0)


@pytest.mark.parametrize(
    ("test", "marks", "expected"),
    [
        ("tests/e2e/routes/test_acme.py::test", {"lab"}, ["release"]),
        ("tests/e2e/routes/test_acme.py::test", {"lab", "nightly"}, ["networks"]),
        ("tests/e2e/routes/test_acme.py::test", {"lab", "release"}, ["release"]),
        ("tests/api/managers/test_ageing.py::test", {"nightly"}, ["release"]),
        ("tests/packaging/test_arm64.py::test", {"lab", "nightly", "alone"}, ["alone"]),
        ("tests/unit/test_ids.py::test", {"hypothesis"}, ["release", "searches"]),
    ],
)
def test_suites_of_a_test(test, marks, expected):
    assert [suite for suite in suites.SUITES if suites.is_in_suite(suite, test, marks)] == expected


def test_each_folder_of_tests_on_hosts_has_a_suite_and_all_paths_exist():
    paths = {path for paths in suites.PATHS.values() for path in paths}
    folders = {f"e2e/{file.parent.name}/" for file in PROJECT.glob("tests/e2e/*/test_*.py")}
    assert folders <= paths
    assert [path for path in paths if not (PROJECT / "tests" / path).exists()] == []
    assert [path for path in ABOUT_TIMING if not (PROJECT / path).exists()] == []


def test_nightly_workflow_and_readme_have_all_suites():
    workflow = yaml.safe_load((PROJECT / ".github/workflows/nightly.yml").read_text())
    assert workflow["jobs"]["suite"]["strategy"]["matrix"]["suite"] == list(suites.SUITES)
    readme = (PROJECT / "tests/README.md").read_text()
    assert [suite for suite in suites.SUITES if f"\n| `{suite}` |" not in readme] == []


def test_each_shard_has_results_of_its_own(tmp_path):
    write(tmp_path, a="pass", b="pass", c="pass", d="pass")
    runs = [run(tmp_path, "--shard", shard, "--continue")[1] for shard in ("1/2", "2/2", "1/2")]
    assert (sorted(runs[0] + runs[1]), runs[2]) == (["a1", "b1", "c1", "d1"], [])
    stored = {path.name for path in (tmp_path / RESULTS).parent.iterdir()}
    assert stored == {"alone-1-of-2.json", "alone-2-of-2.json"}
