"""The contents of the source archive and the wheel, and the command installed from the wheel."""

import os
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

import pyswarm_orchestrator
from tests.packaging.wheel_contents import FOLDER, PACKAGES, REQUIRED, errors
from tests.support.checkout import copy_checkout

UV = (sys.executable, "-m", "uv", "--no-config")
LOAD_DAEMON = """
import sys
import pyswarm_orchestrator
import manager.server.manager, pyswarm.daemon.api.endpoints, pyswarm.daemon.main
print(*(sys.modules[name].__file__ for name in sys.argv[1:]), sep="\\n")
"""
"""Loads the daemon of a manager, and prints the files of the packages."""
PACK = """
import pyswarm_orchestrator
import zipfile
from pyswarm.client.archive.own_files import own_files
with zipfile.ZipFile("own.zip", "w") as packed:
    for path, content in own_files().items():
        packed.writestr(path, content)
"""
START_RELAY = """
import subprocess
import pyswarm_orchestrator
from core.programs import module_command
subprocess.run([*module_command("ingress.relay"), "--help"])
"""


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the source archive, build a wheel from the archive, and return the folder with both."""
    place = tmp_path_factory.mktemp("wheel")
    build = [*UV, "build", "-q", "--out-dir", str(place / "dist"), str(copy_checkout(place / "source"))]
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
    described = {
        "docs",
        "README.md",
        "CHANGELOG.md",
        "LICENSE",
        "PKG-INFO",
        "pyproject.toml",
        "pyswarm_orchestrator",
        "requirements.lock",
        ".gitignore",
    }
    assert found == PACKAGES | described


def test_wheel_contains_only_the_product(wheel: Path) -> None:
    assert errors(str(wheel)) == []


@pytest.mark.parametrize(
    "foreign", ["core/errors.py", "tests/conftest.py", "benchmarks/cluster.py", "vagrant/Vagrantfile"]
)
def test_foreign_and_missing_files_are_reported(tmp_path: Path, foreign: str) -> None:
    made = tmp_path / "made.whl"
    with zipfile.ZipFile(made, "w") as archive:
        for name in (REQUIRED - {"pyswarm_orchestrator/run.py"}) | {foreign}:
            archive.writestr(name, "")
    assert errors(str(made)) == [
        f"does not belong in the wheel: {foreign}",
        "is missing from the wheel: pyswarm_orchestrator/run.py",
    ]


class Environment:
    """A new virtual environment, with links to the dependencies in the tests' environment."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(folder / "venv")], check=True)
        (self.packages,) = (folder / "venv/lib").glob("python*/site-packages")
        (folder / "dependencies").mkdir()
        for entry in _site_packages().iterdir():
            if not entry.name.endswith(".pth") and not entry.name.startswith("pyswarm_"):
                (folder / "dependencies" / entry.name).symlink_to(entry)

    def pip(self, command: str, *arguments: str | Path) -> None:
        python = ("--python", self.folder / "venv/bin/python")
        subprocess.run([*UV, "pip", command, "-q", *python, *arguments], check=True, capture_output=True)

    def install(self, *wheels: Path) -> None:
        for wheel in wheels:
            self.pip("install", "--no-deps", "--no-index", "--link-mode", "copy", wheel)

    def run(self, program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        variables = {"PATH": os.environ["PATH"], "PYTHONPATH": str(self.folder / "dependencies")}
        command = [self.folder / "venv/bin" / program, *arguments]
        return subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True)


@pytest.fixture
def environment(tmp_path: Path) -> Environment:
    return Environment(tmp_path)


def foreign_wheel(folder: Path, package: str) -> Path:
    """Build the wheel of another distribution that has a package with this name."""
    files = {
        f"{package}/__init__.py": "",
        "other-1.0.dist-info/METADATA": "Metadata-Version: 2.1\nName: other\nVersion: 1.0\n",
        "other-1.0.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record, path = "other-1.0.dist-info/RECORD", folder / "other-1.0-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for name, text in (files | {record: "".join(f"{name},,\n" for name in (*files, record))}).items():
            archive.writestr(name, text)
    return path


def test_command_runs_from_the_wheel_without_the_checkout(wheel: Path, environment: Environment) -> None:
    environment.install(wheel)
    assert "Usage: pyswarm" in environment.run("python", "-m", "pyswarm_orchestrator", "--help").stdout
    assert "Usage: pyswarm" in environment.run("pyswarm", "--help").stdout
    loaded = environment.run("python", "-c", LOAD_DAEMON, *sorted(PACKAGES))
    expected = [str(environment.packages / FOLDER / name / "__init__.py") for name in sorted(PACKAGES)]
    assert loaded.stdout.splitlines() == expected, loaded.stderr


def test_installed_client_gives_hosts_the_files_of_its_wheel(wheel: Path, environment: Environment) -> None:
    environment.install(wheel)
    assert environment.run("python", "-c", PACK).stderr == ""
    with zipfile.ZipFile(wheel) as built, zipfile.ZipFile(environment.folder / "own.zip") as packed:
        names = [name for name in built.namelist() if not name.endswith(("/RECORD", "/WHEEL"))]
        assert sorted(packed.namelist()) == sorted(names)
        assert [name for name in names if packed.read(name) != built.read(name)] == []


@pytest.mark.parametrize("package", ["core", "proto", "pyswarm"])
def test_wheel_and_a_distribution_with_the_same_import_name_both_work(
    wheel: Path, environment: Environment, package: str
) -> None:
    environment.install(foreign_wheel(environment.folder, package), wheel)
    assert "Usage: pyswarm" in environment.run("pyswarm", "--help").stdout
    assert "Relays published ports" in environment.run("python", "-c", START_RELAY).stdout
    foreign = environment.run("python", "-c", f"import {package}; print({package}.__file__)")
    assert foreign.stdout == f"{environment.packages / package}/__init__.py\n"
    environment.pip("uninstall", "other")
    assert "Usage: pyswarm" in environment.run("pyswarm", "--help").stdout


def test_editable_installation_runs_the_clone(environment: Environment) -> None:
    clone = copy_checkout(environment.folder / "clone")
    build = [sys.executable, "-c", "import hatchling.build; hatchling.build.build_editable('..')"]
    subprocess.run(build, cwd=clone, check=True)
    environment.install(*environment.folder.glob("*.whl"))
    loaded = environment.run("python", "-c", LOAD_DAEMON, *sorted(PACKAGES))
    assert loaded.stdout.splitlines() == [str(clone / name / "__init__.py") for name in sorted(PACKAGES)]
    assert "Usage: pyswarm" in environment.run("pyswarm", "--help").stdout


def test_entry_names_all_packages_of_the_wheel() -> None:
    assert set(pyswarm_orchestrator.PACKAGES) == PACKAGES


def _site_packages() -> Path:
    return Path(pytest.__file__).parents[1]
