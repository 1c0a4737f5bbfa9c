"""Each test is in one tier. The user nobody runs the quick tier. Slow files run first."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import tiers

TESTS = Path(__file__).parents[1]
UNIT = """
import os, pytest
def test_plain(): pass
def test_unmarked(): os.chroot("/")
@pytest.mark.root
def test_root(): os.chroot("/")
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.programs("sh", "no-such-program")
def test_program(): pass
@pytest.mark.release
def test_release(): pass
@pytest.mark.nightly
def test_nightly(): pass
@pytest.mark.alone
def test_machines(): pass
"""
LAB = """
def test_own_hosts(): pass
def test_more(): pass
"""
FEATURE = """
import pytest
@pytest.mark.nightly
def test_long(): pass
def test_main_path(): pass
"""
NOBODY = (sys.executable, "-m", "tests.unprivileged")


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Return a project with a few tests, in a folder that only its owner can enter."""
    tmp_path.chmod(0o700)
    for folder in ("unit", "e2e"):
        (tmp_path / "tests" / folder).mkdir(parents=True)
    for name in ("tiers.py", "run.py", "results.py", "schedule.py", "starvation.py", "strict.py", "suites.py"):
        shutil.copy(TESTS / name, tmp_path / "tests")
    shutil.copy(TESTS / "unprivileged.py", tmp_path / "tests")
    (tmp_path / "tests/durations.json").write_text("{}")
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = -p tests.tiers -rA\n")
    (tmp_path / "tests/unit/test_a.py").write_text(UNIT)
    (tmp_path / "tests/e2e/test_b.py").write_text(LAB)
    (tmp_path / "tests/e2e/test_d.py").write_text(FEATURE)
    return tmp_path


def run(project: Path, *arguments: str, prefix: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.environ["PATH"], "CI": "1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [*prefix, sys.executable, "-m", "tests.run", *arguments]
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True)


def test_each_test_is_in_exactly_one_tier(project):
    def collected(part: str) -> list[str]:
        done = run(project, "--collect-only", "-q", part)
        assert done.returncode == 0, done.stdout + done.stderr
        return sorted(re.findall(r"::test_(\w+)", done.stdout))

    api = project / tiers.API_PATHS[0]
    api.mkdir(parents=True)
    (api / "test_e.py").write_text("def test_call(): pass\ndef test_with_docker(docker): pass\n")
    (project / tiers.CLUSTER_FILE).write_text("import pytest\n@pytest.mark.lab\ndef test_cluster(): pass\n")
    assert collected("--tier=api") == ["call"]
    assert collected("--tier=cluster") == ["cluster"]
    assert collected("--quick") == ["plain", "unmarked"]
    assert collected("--tier=merge") == ["main_path", "more", "own_hosts", "program", "root", "slow", "with_docker"]
    assert collected("--tier=nightly") == ["long", "machines", "nightly", "release"]


@pytest.mark.root
def test_quick_test_that_needs_root_fails_as_nobody(project):
    done = run(project, "--quick", prefix=NOBODY)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "PASSED tests/unit/test_a.py::test_plain" in done.stdout
    assert "PermissionError: [Errno 1] Operation not permitted" in done.stdout
    assert "FAILED tests/unit/test_a.py::test_unmarked" in done.stdout
    assert project.stat().st_mode & 0o777 == 0o700


@pytest.mark.root
def test_skipped_tests_say_what_they_need_and_fail_the_run_in_ci(project):
    done = run(project, "--tier=merge", prefix=NOBODY)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "4 passed, 2 skipped" in done.stdout
    assert ": needs root\n" in done.stdout
    assert ": needs no-such-program: run scripts/setup --dev as root\n" in done.stdout


def test_paths_of_the_tiers_exist():
    paths = [path for tier in tiers.PATHS.values() for path in tier]
    assert [path for path in paths if not (TESTS.parent / path).exists()] == []


def test_slowest_files_run_first_and_users_of_the_shared_cluster_together(project):
    sharing = "import pytest\n@pytest.fixture\ndef shared(): pass\ndef test_sharing(shared): pass\n"
    for name in "ce":
        (project / f"tests/e2e/test_{name}.py").write_text(sharing)
    seconds = {"b": 500, "c": 100, "d": 900, "e": 600, "deleted": 1}
    before = {f"tests/e2e/test_{name}.py": value for name, value in seconds.items()}
    durations = project / "tests/durations.json"
    durations.write_text(json.dumps({"merge": before, "quick": {"kept": 1}}))

    done = run(project, "-p", "xdist", "-n1", "--dist=loadfile", "--tier=merge", "--record-durations", "tests/e2e")

    assert re.findall(r"^PASSED tests/e2e/test_(\w)", done.stdout, re.MULTILINE) == list("decbb")
    after = json.loads(durations.read_text())
    assert after["quick"] == {"kept": 1}
    assert after["merge"].keys() == before.keys() - {"tests/e2e/test_deleted.py"}
    assert not after["merge"].items() & before.items()


def test_shards_divide_the_files_by_their_durations_even_after_an_interruption(project):
    def files_of(shard: str, *more: str) -> set[str]:
        done = run(project, "--tier=merge", "--shard", shard, "tests/e2e", *more)
        assert done.returncode == 0, done.stdout + done.stderr
        return set(re.findall(r"^PASSED tests/e2e/test_(\w)", done.stdout, re.MULTILINE))

    for name in "cx":
        (project / f"tests/e2e/test_{name}.py").write_text(LAB)
    seconds = {f"tests/e2e/test_{name}.py": value for name, value in {"b": 40, "c": 100, "d": 50}.items()}
    (project / "tests/durations.json").write_text(json.dumps({"merge": seconds}))
    first, second = files_of("1/2"), files_of("2/2")
    assert (first - {"x"}, first ^ second) == ({"c"}, set("bcdx"))
    assert files_of("1/2", "--ignore=tests/e2e/test_c.py", "--ignore=tests/e2e/test_x.py") == set()
    assert "write it like 1/2" in run(project, "--shard=0/2").stderr


def test_shards_share_the_tests_of_a_long_file(project):
    (project / "tests/e2e/test_long.py").write_text(LAB)
    (project / "tests/durations.json").write_text(json.dumps({"merge": {"tests/e2e/test_long.py": 3000}}))
    outputs = [run(project, "--tier=merge", f"--shard={number}/2", "tests/e2e/test_long.py").stdout for number in "12"]
    passed = sorted(re.findall(r"^PASSED \S+::(\w+)", output, re.MULTILINE) for output in outputs)
    assert passed == [["test_more"], ["test_own_hosts"]]
    assert "does not work with --shard" in run(project, "--tier=merge", "--shard=1/2", "--record-durations").stderr
