"""scripts/release, and clients that are installed from its wheel and from a Git URL."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.checkout import ROOT, copy_checkout
from tests.support.lab.cluster import fetch
from tests.support.system.new_machines import laptop, machines

__all__ = ["laptop", "machines"]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
ENVIRONMENT = os.environ | {"PYSWARM_VENV": sys.prefix, "UV_SYSTEM_CERTS": "1"}


def committed(folder: Path) -> Path:
    script = "git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm test"
    subprocess.run(["sh", "-c", script], cwd=folder, check=True)
    return folder


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("touch notes; scripts/release", "commit or remove these changes first:\n?? notes"),
        ("git tag v9.9.9; scripts/release", f"the tag is v9.9.9, but pyproject.toml has the version {VERSION}"),
        (f"git tag v{VERSION}; scripts/release", f"CHANGELOG.md has no section {VERSION}"),
        ("scripts/release --publish", "this commit has no tag"),
        ("scripts/release --force", "unknown argument --force"),
    ],
)
def test_unfinished_release_is_refused(tmp_path: Path, command: str, error: str) -> None:
    (tmp_path / "CHANGELOG.md").write_text("## Unreleased\n")
    clone = committed(copy_checkout(tmp_path, "scripts/release", "pyproject.toml"))
    done = subprocess.run(["sh", "-c", command], cwd=clone, capture_output=True, text=True)
    assert (done.returncode, error in done.stderr) == (1, True), done.stderr


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return committed(copy_checkout(tmp_path_factory.mktemp("clone")))


@pytest.fixture(scope="module")
def released(clone: Path) -> Path:
    subprocess.run([clone / "scripts/release"], env=ENVIRONMENT, check=True)
    return clone / "dist/release"


@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_checksums_cover_the_wheel_the_source_archive_and_the_packages(released: Path) -> None:
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=released, text=True)
    names = [line.removesuffix(": OK") for line in checked.splitlines()]
    assert sorted([*names, "SHA256SUMS"]) == sorted(file.name for file in released.iterdir())
    assert sorted(Path(name).suffix for name in names) == [".deb", ".deb", ".gz", ".whl"]


@pytest.mark.nightly
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("architecture", "machine"), [("amd64", 62), ("arm64", 183)])
def test_package_has_only_libraries_of_its_architecture(released, tmp_path, architecture, machine) -> None:
    """`machine` is the number of the architecture in the header of an ELF file."""
    (package,) = released.glob(f"*_{architecture}.deb")
    assert subprocess.check_output(["dpkg-deb", "-f", package, "Architecture"], text=True) == f"{architecture}\n"
    subprocess.run(["dpkg-deb", "-x", package, tmp_path], check=True)
    subprocess.run(["tar", "-C", tmp_path, "-xf", tmp_path / "usr/lib/pyswarm/archive.tar.gz"], check=True)
    assert {int.from_bytes(file.read_bytes()[18:20], "little") for file in tmp_path.rglob("*.so")} == {machine}
    assert (tmp_path / "usr/share/man/man1/pyswarm.1.gz").exists()


@pytest.mark.lab
@pytest.mark.nightly
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("origin", ["wheel", "git"])
def test_installed_client_sets_up_a_host_and_deploys(clone, released, machines, laptop, tmp_path, origin) -> None:
    source = next(released.glob("*.whl")) if origin == "wheel" else f"git+{clone.as_uri()}"
    tools = {"UV_TOOL_DIR": str(tmp_path / "uv"), "UV_TOOL_BIN_DIR": str(laptop.folder / "bin")}
    install = [sys.executable, "-m", "uv", "tool", "install", "-q", source]
    subprocess.run(install, cwd=tmp_path, env=ENVIRONMENT | tools, check=True)
    laptop.program = str(laptop.folder / "bin/pyswarm")
    project, host = shutil.copytree(ROOT / "examples/hello", tmp_path / "hello"), machines.new("m1")

    laptop.pyswarm("init", "--ssh", "root@m1", cwd=project)
    host.run("docker", "import", "-", "busybox", input=built_from_busybox())  # the machine reaches no registry
    laptop.pyswarm("stack", "deploy", cwd=project)

    assert host.run("pyswarm", "--version").stdout == f"pyswarm version {VERSION}\n"
    assert fetch(machines.addresses["m1"], 8080, timeout=30) == "<h1>Hello from pyswarm</h1>"
