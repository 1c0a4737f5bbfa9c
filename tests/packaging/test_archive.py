"""A node's archive, and its installation in a plain folder."""

import os
import re
import shutil
import signal
import ssl
import subprocess
import tarfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyswarm.client.archive.build import INSTALL_SCRIPT, own_archive
from pyswarm.client.archive.libraries import BUILD_TOOLS, SITE_PACKAGES
from tests.support.checkout import ROOT
from tests.support.servers.versions import THIS_VERSION
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]

OF_THE_SYSTEM = {
    *("ld-linux-x86-64.so.2", "ld-linux-aarch64.so.1", "libc.so.6", "libdl.so.2", "libm.so.6", "libpthread.so.0"),
    *("librt.so.1", "libutil.so.1", "libgcc_s.so.1", "libstdc++.so.6"),
}
"""glibc, and the runtimes of GCC."""
ELF_MACHINES = {"amd64": 62, "arm64": 183}


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    file = tmp_path_factory.mktemp("archive") / "archive.tar.gz"
    file.write_bytes(own_archive(subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()))
    return file


@pytest.fixture(scope="module")
def installed(archive: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with an installation. Tests may add versions to it."""
    home = tmp_path_factory.mktemp("pyswarm")
    assert install(archive, home).returncode == 0
    return home


def install(archive: Path, home: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([INSTALL_SCRIPT, archive, home], capture_output=True, text=True)


def works(home: Path) -> bool:
    return subprocess.check_output([home / "bin/pyswarm", "--version"], text=True).split()[-1] == THIS_VERSION


def current(home: Path) -> Path:
    return (home / "current").resolve()


def versions(home: Path) -> set[Path]:
    return set((home / "versions").iterdir())


def in_python(home: Path, code: str) -> str:
    """Run code without this machine's variables, some of which name CA certificates."""
    command = [current(home) / "bin/python3", "-I", "-c", f"import pyswarm_orchestrator\n{code}"]
    return subprocess.check_output(command, env={}, text=True)


@contextmanager
def running(python: Path):
    with subprocess.Popen([python, "-c", "input()"], stdin=subprocess.PIPE) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.mark.programs("readelf")
@pytest.mark.parametrize("architecture", ELF_MACHINES)
def test_archive_has_the_locked_libraries_and_all_that_they_load(architecture: str, tmp_path: Path) -> None:
    (tmp_path / "archive").write_bytes(own_archive(architecture))
    with tarfile.open(tmp_path / "archive") as opened:
        opened.extractall(tmp_path / "files", filter="data")
    files = [file for file in (tmp_path / "files").rglob("*") if not file.is_dir()]
    programs = [file for file in files if file.read_bytes().startswith(b"\x7fELF")]
    assert {int.from_bytes(file.read_bytes()[18:20], "little") for file in programs} == {ELF_MACHINES[architecture]}

    read = subprocess.run(["readelf", "-dVW", *programs], capture_output=True, text=True, check=True)
    assert read.stderr == ""
    needed = set(re.findall(r"Shared library: \[(.*)\]", read.stdout))
    assert "libssl.so.3" in needed
    assert needed - {file.name for file in programs} <= OF_THE_SYSTEM
    assert max(map(int, re.findall(r"Name: GLIBC_2\.(\d+)", read.stdout))) <= 28
    assert [file for file in files if b"placehold_placehold" in file.read_bytes()] == []

    locked = set(re.findall(r"(?m)^(\S+)==(\S+)", (ROOT / "requirements.lock").read_text()))
    folders = (tmp_path / "files" / SITE_PACKAGES).glob("*.dist-info")
    found = {tuple(folder.stem.lower().split("-")) for folder in folders}
    expected = {(name.replace("-", "_"), version) for name, version in locked if name not in BUILD_TOOLS}
    assert found == expected | {("pyswarm_orchestrator", THIS_VERSION)}


def test_installed_python_loads_the_daemon_and_trusts_the_certificates_of_the_system(installed: Path) -> None:
    assert works(installed)
    in_python(installed, "import manager.server.manager, pyswarm.daemon.main, apprise, bz2, compression.zstd, lzma")
    bundle = in_python(installed, "import ssl; print(ssl.get_default_verify_paths().openssl_cafile)").strip()
    link = installed / Path(bundle).relative_to("/opt/pyswarm")
    assert link.readlink() == Path("/etc/ssl/certs/ca-certificates.crt")
    assert Path(in_python(installed, "import requests; print(requests.certs.where())").strip()).samefile(link)
    assert ssl.create_default_context(cafile=link).get_ca_certs()


@pytest.mark.parametrize("missing_bytes", [1, 100, 20_000_000])
def test_cut_upload_changes_nothing(archive: Path, installed: Path, tmp_path: Path, missing_bytes: int) -> None:
    before = current(installed)
    (tmp_path / "cut").write_bytes(archive.read_bytes()[:-missing_bytes])
    failed = install(tmp_path / "cut", installed)
    assert (failed.returncode, "The archive is incomplete" in failed.stderr) == (1, True), failed.stderr
    assert (versions(installed), works(installed)) == ({before}, True)


def test_archive_for_another_processor_changes_nothing(archive: Path, installed: Path, tmp_path: Path) -> None:
    before = current(installed)
    (tmp_path / "other").write_bytes(own_archive("arm64" if os.uname().machine == "x86_64" else "amd64"))
    failed = install(tmp_path / "other", installed)
    assert (failed.returncode, "pyswarm's Python does not run here" in failed.stderr) == (1, True), failed.stderr
    assert (versions(installed), works(installed)) == ({before}, True)


@pytest.mark.root
@pytest.mark.parametrize("step", ["unpacking", "compiling"])
def test_full_disk_changes_nothing(archive: Path, installed: Path, tmp_path: Path, step: str) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", tmp_path], check=True)
    try:
        old = shutil.copytree(current(installed), tmp_path / "versions/old", symlinks=True)
        (tmp_path / "current").symlink_to("versions/old")
        size = shutil.disk_usage(tmp_path).used
        free = size // 10 if step == "unpacking" else size - 5_000_000
        subprocess.run(["mount", "-o", f"remount,size={size + free}", tmp_path], check=True)
        failed = install(archive, tmp_path)
        reason = "or the disk is full" if step == "unpacking" else "cannot be compiled"
        assert (failed.returncode, reason in failed.stderr) == (1, True), failed.stderr
        assert (versions(tmp_path), current(tmp_path)) == ({old}, old)
        assert shutil.disk_usage(tmp_path).used == size
    finally:
        subprocess.run(["umount", tmp_path], check=True)


def test_versions_stay_while_they_run_and_a_killed_installation_is_cleaned_up(archive: Path, installed: Path) -> None:
    first = current(installed)
    with running(first / "bin/python3"):
        with subprocess.Popen([INSTALL_SCRIPT, archive, installed], start_new_session=True) as killed:
            wait_for("it compiles", lambda: len(list(installed.glob("versions/*/lib/*/__pycache__"))) > 1)
            os.killpg(killed.pid, signal.SIGKILL)
        assert (current(installed), works(installed)) == (first, True)

        assert install(archive, installed).returncode == 0
        second = current(installed)
        assert install(archive, installed).returncode == 0
        assert versions(installed) == {first, second, current(installed)}
        assert len(versions(installed)) == 3
    third = current(installed)
    assert install(archive, installed).returncode == 0
    assert (versions(installed), works(installed)) == ({third, current(installed)}, True)


def test_virtual_environment_of_an_old_version_stays_while_it_runs(archive: Path, tmp_path: Path) -> None:
    subprocess.run(["python3", "-m", "venv", "--without-pip", tmp_path], check=True)
    (tmp_path / "bin/pyswarm").write_text("the old command")
    with running(tmp_path / "bin/python3"):
        assert install(archive, tmp_path).returncode == 0
        assert ((tmp_path / "lib").exists(), works(tmp_path)) == (True, True)
    assert install(archive, tmp_path).returncode == 0
    assert sorted(os.listdir(tmp_path)) == ["bin", "current", "versions"]
    assert os.listdir(tmp_path / "bin") == ["pyswarm"]


def test_node_passes_on_its_own_installation(installed: Path, tmp_path: Path) -> None:
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    pack = f"open('{tmp_path}/archive', 'wb').write(own_archive('{architecture}'))"
    in_python(installed, f"from pyswarm.client.archive.build import own_archive\n{pack}")
    assert install(tmp_path / "archive", tmp_path / "home").returncode == 0
    assert in_python(tmp_path / "home", "import sys; print(sys.prefix)").strip() == str(current(tmp_path / "home"))
    assert str(current(tmp_path / "home")) in (tmp_path / "home/bin/pyswarm").read_text()
