"""A `docker` that is a link to a program which acts on its name, as with OrbStack and the snap."""

from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from pyswarm.common.builds.docker import Docker
from pyswarm.common.builds.recipe import MAIN, Recipe, Sources

PROGRAM = """#!/bin/sh
[ "${0##*/}" = docker ] || { echo "unsupported argv0" >&2; exit 1; }
case "$*" in
version*) echo linux/arm64 ;;
"build --help") printf '  --secret x\\n  --file x\\n' ;;
build*) echo "$2"; exit 1 ;;
esac
"""


def linked(folder: Path, name: str) -> Docker:
    (folder / name).write_text(PROGRAM)
    (folder / name).chmod(0o755)
    (folder / "docker").symlink_to(name)
    return Docker({"PATH": str(folder)})


def test_link_is_called_by_its_own_name(tmp_path):
    assert linked(tmp_path, "docker-tools").architecture == "arm64"


@pytest.mark.parametrize("name", ["snap", "docker-tools"])
def test_only_a_snap_gets_its_files_in_its_own_folder(tmp_path, monkeypatch, name):
    own = tmp_path / "home/snap/docker/common"
    own.mkdir(parents=True)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    with pytest.raises(FailedPrecondition, match="--iidfile=") as failed:
        linked(tmp_path, name).build(Recipe("FROM scratch"), Sources({MAIN: tmp_path}), ["web"], print)
    assert (f"--iidfile={own}/" in failed.value.message) == (name == "snap")
