"""Which parts `scripts/test` runs, with short scripts in place of the set-up and the tests."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

PROJECT = Path(__file__).parents[2]
PYTHON = """
case "$*" in
*tests.suites*) echo release gallery; exit ;;
*lab.probe*) echo "${OBSTACLE:-}"; exit ;;
*--tier=*) part=$(echo "$*" | sed 's/.*--tier=\\([a-z]*\\).*/\\1/') ;;
*--suite=*) part=$(echo "$*" | sed 's/.*--suite=\\([a-z]*\\).*/\\1/') ;;
*clients*) part=clients ;;
*) exit ;;
esac
case "$*" in *--second-tries*) part="$part-with-second-tries" ;; esac
echo "$part" >>ran
[ "$part" != "${STARVE:-}" ] || exit 75
[ "$part" != "${FAIL:-}" ]
"""
PROGRAMS = {
    ".venv/bin/python": PYTHON,
    "scripts/setup": '[ "$1" != "${FAIL:-}" ]',
    "scripts/check": '[ check != "${FAIL:-}" ]',
    "bin/unshare": '[ unshare != "${FAIL:-}" ]',
    "bin/id": 'echo "${USER_ID:-0}"',
}
DEFAULT = ["quick", "api", "cluster"]
ALL = ["release", "gallery", "clients"]


class Result(NamedTuple):
    exit_code: int
    parts: list[str]


@pytest.fixture
def script(tmp_path):
    for name, text in PROGRAMS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}")
        (tmp_path / name).chmod(0o755)
    shutil.copy(PROJECT / "scripts/test", tmp_path / "scripts")

    def run(*arguments, **environment):
        (tmp_path / "ran").write_text("")
        environment["PATH"] = f"{tmp_path}/bin:{os.environ['PATH']}"
        code = subprocess.call(["scripts/test", *arguments], cwd=tmp_path, env=environment, start_new_session=True)
        return Result(code, (tmp_path / "ran").read_text().split())

    return run


def test_default_run_has_no_second_tries(script):
    assert script() == (0, DEFAULT)
    assert script("--merge") == (0, ["merge-with-second-tries"])


def test_failure_of_any_part_fails_the_run(script):
    for part in DEFAULT:
        assert script(FAIL=part) == (1, DEFAULT)
    assert script(FAIL="check") == (1, [])
    assert script(FAIL="--quick") == (1, [])
    assert script("--merge", FAIL="merge-with-second-tries").exit_code == 1


@pytest.mark.parametrize(
    ("machine", "reason"),
    [
        ({"USER_ID": "1000"}, "it needs root"),
        ({"FAIL": "unshare"}, "this machine does not allow new namespaces"),
        ({"FAIL": "--cluster"}, "its packages could not be installed"),
        ({"OBSTACLE": "no cgroups"}, "no cgroups"),
    ],
)
def test_cluster_that_cannot_run_is_left_out_except_in_ci(script, capfd, machine, reason):
    assert script(**machine) == (0, ["quick", "api"])
    assert f"test: left out the real cluster: {reason}" in capfd.readouterr().out
    assert script(CI="1", **machine) == (1, [])
    assert reason in capfd.readouterr().err


def test_release_and_other_suites_run_with_one_command(script):
    assert script("--release") == (0, ["release"])
    assert script("--release", FAIL="check") == (1, [])
    assert script("--suite", "gallery", FAIL="gallery") == (1, ["gallery"])
    assert script("--suite", "gallery", STARVE="gallery") == (os.EX_TEMPFAIL, ["gallery"])


def test_all_runs_each_suite_whatever_the_others_do(script):
    assert script("--all") == (0, ALL)
    assert script("--all", FAIL="release") == (1, ALL)
    assert script("--all", STARVE="release") == (os.EX_TEMPFAIL, ALL)
    assert script("--all", STARVE="release", FAIL="clients") == (1, ALL)


def test_only_the_first_shard_runs_the_clients(script):
    assert script("--all", "--shard", "1/12").parts == ALL
    assert script("--all", "--shard=11/12").parts == ALL[:-1]
