"""Each host gets the Debian package for its architecture. The host is this machine."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, PyswarmError
from pyswarm.client.hosts.install import package_for, read_package
from pyswarm.client.hosts.shell import RootShell, root_shell
from pyswarm.client.ssh.address import parse_address
from tests.support.system.ssh import Laptop

pytestmark = [pytest.mark.root, pytest.mark.programs("dpkg", "ssh", "/usr/sbin/sshd")]


@pytest.fixture
def shell(tmp_path: Path, monkeypatch) -> Iterator[RootShell]:
    laptop = Laptop(tmp_path)
    laptop.local_sshd("w1")
    for name, value in laptop.environment.items():
        monkeypatch.setenv(name, value)
    with root_shell(parse_address("root@w1"), lambda prompt: None) as found:
        yield found


def package(folder: Path, architecture: str, name: str = "pyswarm") -> bytes:
    control = folder / architecture / "DEBIAN/control"
    control.parent.mkdir(parents=True)
    fields = {"Package": name, "Version": "1", "Architecture": architecture, "Maintainer": "-", "Description": "-"}
    control.write_text("".join(f"{key}: {value}\n" for key, value in fields.items()))
    subprocess.run(["dpkg-deb", "-Zzstd", "--build", folder / architecture], check=True)
    return read_package(folder / f"{architecture}.deb")


def own_architecture() -> str:
    return subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()


def test_host_gets_the_package_for_its_architecture(shell: RootShell, tmp_path: Path) -> None:
    own, other = package(tmp_path, own_architecture()), package(tmp_path, "s390x")
    assert package_for(shell, [own, other]) == package_for(shell, [other, own]) == own
    assert package_for(shell, []) is None


def test_error_names_the_missing_architecture(shell: RootShell, tmp_path: Path) -> None:
    with pytest.raises(FailedPrecondition, match=f"w1 needs .* for {own_architecture()}, but .* only that for s390x"):
        package_for(shell, [package(tmp_path, "s390x")])


def test_package_of_another_program_is_refused(shell: RootShell, tmp_path: Path) -> None:
    with pytest.raises(PyswarmError, match="not pyswarm's Debian package"):
        package_for(shell, [package(tmp_path, own_architecture(), "other")])
