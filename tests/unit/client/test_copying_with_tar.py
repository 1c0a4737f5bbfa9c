"""A deployer's `cp`. The commands run on this machine, in place of a container."""

import os
import shutil
import socket
import subprocess
import threading
from pathlib import Path

import pytest

from core.docker.log_frames import END_OF_OUTPUT, STDERR, STDIN, STDOUT, FrameParser, framed
from core.errors import PyswarmError
from pyswarm.client.connection import Client
from pyswarm.client.copying import RemoteWithTar, download, upload
from pyswarm.client.two_way import RawStream

ODD_NAME = "-a $(b) \\n'*"


class LocalCommands(Client):
    """Runs each exec with the programs in a folder."""

    def __init__(self, programs: Path) -> None:
        super().__init__(f"unix://{programs}/unused")
        self.programs = programs
        self.is_cut = False

    def at(self, path: object) -> RemoteWithTar:
        return RemoteWithTar(self, "web", str(path))

    def post(self, path, body):
        self._options = body
        return {"Id": "1"}

    def get(self, path):
        return {"Running": False, "ExitCode": self._done.returncode}

    def upgrade(self, path, body, headers):
        ours, theirs = socket.socketpair()
        threading.Thread(target=self._serve, args=(theirs,)).start()
        return RawStream(ours, ours.makefile("rb"))

    def _serve(self, connection: socket.socket) -> None:
        parser = FrameParser()
        frames = []
        with connection:
            while (STDIN, b"") not in frames:
                if not (chunk := connection.recv(1 << 16)):
                    return
                frames += parser.feed(chunk)
            variables = dict(text.split("=") for text in self._options["Env"]) | {"PATH": str(self.programs)}
            data = b"".join(part for _, part in frames)
            self._done = subprocess.run(self._options["Cmd"], input=data, env=variables, capture_output=True)
            end = b"" if self.is_cut else framed(*END_OF_OUTPUT)
            connection.sendall(framed(STDOUT, self._done.stdout) + framed(STDERR, self._done.stderr) + end)


def commands_in(folder: Path, program: str = "") -> LocalCommands:
    (folder / "bin").mkdir()
    for name in ("sh", "tar", "readlink"):
        (folder / "bin" / name).symlink_to(shutil.which(program or name))
    return LocalCommands(folder / "bin")


@pytest.mark.parametrize("program", ["", pytest.param("busybox", marks=pytest.mark.programs("busybox"))])
def test_files_and_folders_are_copied_in_both_directions(tmp_path: Path, program: str) -> None:
    container = commands_in(tmp_path, program)
    data = os.urandom(300_000)
    (tmp_path / "local").mkdir()
    (tmp_path / "local" / ODD_NAME).write_bytes(data)
    (tmp_path / "link").symlink_to("data")
    upload(f"{tmp_path}/local", container.at(tmp_path / "data"), False, False)
    upload(f"{tmp_path}/local/{ODD_NAME}", container.at(tmp_path / "data/renamed"), False, False)
    upload(f"{tmp_path}/local", container.at(f"{tmp_path}/link/"), False, False)
    download(container.at(tmp_path / "data" / ODD_NAME), f"{tmp_path}/file", False, False)
    assert (tmp_path / "file").read_bytes() == data
    for number, (source, follows) in enumerate([("data", False), ("data/.", False), ("link/", False), ("link", True)]):
        copy = tmp_path / str(number)
        download(container.at(f"{tmp_path}/{source}"), str(copy), follows, False)
        assert not copy.is_symlink()
        assert {(copy / name).read_bytes() for name in (ODD_NAME, "renamed", f"local/{ODD_NAME}")} == {data}


def test_each_failure_has_its_reason(tmp_path: Path) -> None:
    def unreadable():
        yield b"begun"
        raise PyswarmError("unreadable")

    container = commands_in(tmp_path)
    file = tmp_path / "file"
    file.write_text("kept")
    with pytest.raises(PyswarmError, match="does not exist"):
        container.at(tmp_path / "missing").read()
    with pytest.raises(PyswarmError, match=r"cannot copy: .*missing"):
        upload(str(file), container.at(tmp_path / "missing/file"), False, False)
    with pytest.raises(PyswarmError, match="with a folder"):
        upload(str(container.programs), container.at(file), False, False)
    with pytest.raises(PyswarmError, match="unreadable"):
        container.at(tmp_path).write(unreadable())
    (container.programs / "tar").unlink()
    with pytest.raises(PyswarmError, match="in the image"):
        download(container.at(file), f"{tmp_path}/copy", False, False)
    container.is_cut = True
    with pytest.raises(PyswarmError, match="incomplete"):
        container.at(file).read()
