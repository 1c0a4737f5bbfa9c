"""The contents of the source archive and the wheel, and the command installed from the wheel."""

import os
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from pyswarm import installation
from tests.packaging.wheel_contents import PACKAGES, REQUIRED, errors
from tests.support.checkout import copy_checkout

UV = (sys.executable, "-m", "uv", "--no-config")
LOAD_DAEMON = """
import sys
import manager.server.manager, pyswarm.daemon.api.endpoints, pyswarm.daemon.main
print(*(sys.modules[name].__file__ for name in sys.argv[1:]), sep="\\n")
"""
"""Loads the daemon of a manager, and prints the files of the packages."""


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
        "requirements.lock",
        ".gitignore",
    }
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

    def run(self, program: str, *arguments: str) -> "subprocess.CompletedProcess[str]":
        variables = {"PATH": os.environ["PATH"], "PYTHONPATH": str(self.folder / "dependencies")}
        command = [self.folder / "venv/bin" / program, *arguments]
        return subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True)

    def refusal(self) -> str:
        """Return the first line of the error with which pyswarm refuses to start."""
        done = self.run("pyswarm", "--help")
        problem, advice = done.stderr.splitlines()
        assert (done.returncode, done.stdout) == (1, "")
        assert advice.startswith("pyswarm needs a Python environment of its own. Install the Debian package, or")
        return problem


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
    environment.install(wheel, foreign_wheel(environment.folder, "protocol"))
    assert "Usage: pyswarm" in environment.run("pyswarm", "--help").stdout
    loaded = environment.run("python", "-c", LOAD_DAEMON, *sorted(PACKAGES))
    expected = [str(environment.packages / name / "__init__.py") for name in sorted(PACKAGES)]
    assert loaded.stdout.splitlines() == expected, loaded.stderr


def test_installed_client_packs_the_same_wheel_for_hosts(wheel: Path, environment: Environment) -> None:
    environment.install(wheel)
    pack = "from pyswarm.client.hosts.wheel import own_wheel; name, data = own_wheel(); open(name, 'wb').write(data)"
    assert environment.run("python", "-c", pack).stderr == ""
    with zipfile.ZipFile(wheel) as built, zipfile.ZipFile(environment.folder / wheel.name) as packed:
        assert sorted(packed.namelist()) == sorted(built.namelist())
        different = {Path(name).name for name in built.namelist() if packed.read(name) != built.read(name)}
        assert different == {"RECORD", "WHEEL"}


@pytest.mark.parametrize(("package", "is_first"), [("proto", True), ("proto", False), ("pyswarm", False)])
def test_command_refuses_a_package_that_it_shares_with_another_distribution(
    wheel: Path, environment: Environment, package: str, is_first: bool
) -> None:
    other, folder = foreign_wheel(environment.folder, package), environment.packages / package
    environment.install(*((other, wheel) if is_first else (wheel, other)))
    assert environment.refusal() == (
        f"pyswarm: other-1.0 is installed in the same folder as pyswarm's package `{package}`: {folder}"
    )
    environment.pip("uninstall", "other")
    assert environment.refusal().startswith(f"pyswarm: {folder}/__init__.py is missing")


def test_command_refuses_a_module_that_shadows_its_package(wheel: Path, environment: Environment) -> None:
    environment.install(wheel)
    other = environment.folder / "dependencies/worker.py"
    other.touch()
    assert environment.refusal() == f"pyswarm: Python finds {other} instead of pyswarm's package `worker`"


def test_start_checks_all_packages_of_the_wheel() -> None:
    assert set(installation.PACKAGES) == PACKAGES


def _site_packages() -> Path:
    return Path(pytest.__file__).parents[1]
