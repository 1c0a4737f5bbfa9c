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
*tests.progress*) echo "${REVISION:-one}"; exit ;;
*lab.probe*) echo "${OBSTACLE:-}"; exit ;;
*--tier=*) part=$(echo "$*" | sed 's/.*--tier=\\([a-z]*\\).*/\\1/') ;;
*clients*) part=clients ;;
*) exit ;;
esac
case "$*" in *--second-tries*) part="$part-with-second-tries" ;; esac
echo "$part" >>ran
[ "$part" != "${INTERRUPT:-}" ] || kill -KILL 0
[ "$part" != "${FAIL:-}" ]
"""
PROGRAMS = {
    ".venv/bin/python": PYTHON,
    "scripts/setup": '[ "$1" != "${FAIL:-}" ]',
    "scripts/check": '[ check != "${FAIL:-}" ]',
    "bin/unshare": '[ unshare != "${FAIL:-}" ]',
    "bin/id": 'echo "${USER_ID:-0}"',
    "bin/docker-compose": "echo 2.0",
}
DEFAULT = ["quick", "api", "cluster"]
ALL = [*DEFAULT, "merge", "nightly", "alone", "clients"]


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


def test_only_the_merge_tier_has_second_tries(script):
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


@pytest.mark.parametrize(("failing", "exit_code"), [("", 0), ("quick", 1), ("merge", 1)])
def test_all_continues_with_the_interrupted_part_and_starts_again_after_its_end(script, failing, exit_code):
    assert script("--all", INTERRUPT="nightly", FAIL=failing) == (-9, ALL[:-2])
    assert script("--all") == (exit_code, ["nightly", "alone", "clients"])
    assert script("--all", FAIL="clients") == (1, ALL)


def test_all_starts_again_if_the_code_has_changed(script):
    script("--all", INTERRUPT="clients")
    assert script("--all", REVISION="two") == (0, ALL)
