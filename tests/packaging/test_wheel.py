"""The contents of the source archive and the wheel, and the command installed from the wheel."""

import os
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from tests.packaging.wheel_contents import PACKAGES, REQUIRED, errors

ROOT = Path(__file__).resolve().parents[2]
UV = (sys.executable, "-m", "uv", "--no-config")
LOAD_DAEMON = """
import asyncio, sys
from pyswarm.daemon.main import load_remaining_modules
asyncio.run(load_remaining_modules(0))
print(*(sys.modules[name].__file__ for name in sys.argv[1:]), sep="\\n")
"""
"""Loads the whole daemon. Prints the files of the packages, and an error for each module that does not load."""


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the source archive, build a wheel from the archive, and return the folder with both.

    The build uses a copy of the checkout, because a build writes into its source folder.
    """
    place = tmp_path_factory.mktemp("wheel")
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=True).stdout
    for name in filter(None, listed.decode().split("\0")):
        if (ROOT / name).is_file():
            (place / "source" / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, place / "source" / name)
    build = [*UV, "build", "-q", "--out-dir", str(place / "dist"), str(place / "source")]
    subprocess.run(build, env=os.environ | {"UV_SYSTEM_CERTS": "1"}, check=True, capture_output=True)
    return place / "dist"


@pytest.fixture(scope="module")
def wheel(built: Path) -> Path:
    (wheel,) = built.glob("*.whl")
    return wheel


def test_source_archive_contains_product_without_tests(built: Path) -> None:
    (archive,) = built.glob("*.tar.gz")
    with tarfile.open(archive) as opened:
        found = {Path(name).parts[1] for name in opened.getnames()}
    described = {"README.md", "CHANGELOG.md", "LICENSE", "PKG-INFO", "pyproject.toml", ".gitignore"}
    assert found == PACKAGES | described


def test_wheel_contains_only_the_product(wheel: Path) -> None:
    assert errors(str(wheel)) == []


@pytest.mark.parametrize("foreign", ["tests/conftest.py", "benchmarks/cluster.py", "vagrant/Vagrantfile"])
def test_foreign_and_missing_files_are_reported(tmp_path: Path, foreign: str) -> None:
    made = tmp_path / "made.whl"
    with zipfile.ZipFile(made, "w") as archive:
        for name in (REQUIRED - {"pyswarm/__main__.py"}) | {foreign}:
            archive.writestr(name, "")
    assert errors(str(made)) == [
        f"does not belong in the wheel: {foreign}",
        "is missing from the wheel: pyswarm/__main__.py",
    ]


def test_command_runs_from_the_wheel_without_the_checkout(wheel: Path, tmp_path: Path) -> None:
    """Install the wheel into a new virtual environment, with links to the dependencies in the tests' environment."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(tmp_path / "venv")], check=True)
    python = tmp_path / "venv/bin/python"
    install = [*UV, "pip", "install", "-q", "--python", str(python), "--no-deps", "--no-index"]
    subprocess.run([*install, str(wheel)], check=True, capture_output=True)
    (packages,) = (tmp_path / "venv/lib").glob("python*/site-packages")
    dependencies = tmp_path / "dependencies"
    dependencies.mkdir()
    installed = {path.name for path in packages.iterdir()}
    for entry in _site_packages().iterdir():
        if entry.name not in installed and not entry.name.endswith(".pth") and not entry.name.startswith("pyswarm_"):
            (dependencies / entry.name).symlink_to(entry)
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(dependencies)}

    def output(*command: str) -> str:
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
        return done.stdout

    assert "Usage: pyswarm" in output(str(tmp_path / "venv/bin/pyswarm"), "--help")
    where = output(str(python), "-c", LOAD_DAEMON, *sorted(PACKAGES))
    assert where.splitlines() == [str(packages / name / "__init__.py") for name in sorted(PACKAGES)]


def _site_packages() -> Path:
    return Path(pytest.__file__).parents[1]
