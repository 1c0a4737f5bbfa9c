"""Tests how the client gets xterm.js. A small archive stands for npm's, which only nightly tests download."""

import gzip
import hashlib
import json
import tarfile
import threading
from collections.abc import Iterator
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from io import BytesIO
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from pyswarm.client.terminal_files import packed


@pytest.fixture
def archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An archive that has the pinned digest."""
    path = tmp_path / "@xterm/xterm/-/xterm-6.0.0.tgz"
    path.parent.mkdir(parents=True)
    with tarfile.open(path, "w:gz") as file:
        for name in ("lib/xterm.mjs", "lib/xterm.mjs.map", "css/xterm.css", "LICENSE"):
            member = tarfile.TarInfo(f"package/{name}")
            member.size = len(name)
            file.addfile(member, BytesIO(name.encode()))
    monkeypatch.setattr("pyswarm.client.terminal_files._SHA256", hashlib.sha256(path.read_bytes()).hexdigest())
    return path


@pytest.fixture
def registry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.delenv("npm_config_registry", raising=False)
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def test_only_the_needed_files_are_kept(archive: Path):
    found = json.loads(gzip.decompress(packed(str(archive))))
    assert found == {"script": "lib/xterm.mjs", "style": "css/xterm.css", "license": "LICENSE"}


@pytest.mark.parametrize("variable", ["npm_config_registry", "NPM_CONFIG_REGISTRY"])
def test_download_uses_the_registry_of_npm_and_checks_the_digest(
    archive: Path, registry: str, variable: str, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv(variable, registry)
    assert packed(None) == packed(str(archive))
    archive.write_bytes(archive.read_bytes() + b"\0")
    for path in (None, str(archive)):
        with pytest.raises(InvalidArgument, match="does not have the digest of @xterm/xterm"):
            packed(path)


def test_missing_archive_names_the_alternatives(tmp_path: Path, registry: str, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("npm_config_registry", registry)
    for path in (None, str(tmp_path / "none.tgz")):
        with pytest.raises(FailedPrecondition, match=r"npm pack .* or use --no-terminal"):
            packed(path)
