"""The lock of the nodes' interpreter."""

import tarfile
import threading
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest
from rattler import Channel

from core.errors import Unavailable
from pyswarm.client.archive.interpreter import CHANNEL, PLATFORMS, PYTHON, interpreter_entries, locked_files
from scripts.lock_python import outdated
from tests.support.checkout import ROOT


@pytest.mark.parametrize("architecture", PLATFORMS)
def test_nodes_get_the_python_of_the_tests(architecture: str) -> None:
    assert (ROOT / ".python-version").read_text().strip() == PYTHON
    assert any(name.startswith(f"python-{PYTHON}.") for name in locked_files(architecture))


def test_audit_reports_newer_versions_but_no_new_builds() -> None:
    locked = ["openssl-3.6.9-h1_0.conda", "python-3.15.1-h1_100_cp315.conda"]
    latest = ["openssl-3.6.10-h1_0.conda", "python-3.15.1-h2_101_cp315.conda"]
    assert outdated(locked, latest) == ["openssl 3.6.9 has the successor 3.6.10"]


@pytest.fixture
def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Yield the folder for amd64 of an empty mirror, which the user's settings name."""
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever).start()
        settings = tmp_path / "rattler/config.toml"
        settings.parent.mkdir()
        settings.write_text(f'[mirrors]\n"{Channel(CHANNEL).base_url}" = ["http://127.0.0.1:{server.server_port}/"]\n')
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
        (tmp_path / PLATFORMS["amd64"]).mkdir()
        yield tmp_path / PLATFORMS["amd64"]
        server.shutdown()


@pytest.mark.slow
def test_missing_or_changed_package_is_refused(mirror: Path, tmp_path: Path) -> None:
    name = next(iter(locked_files("amd64")))
    with pytest.raises(Unavailable, match=f"cannot download {name} from conda-forge: .*404"):
        list(interpreter_entries("amd64", tmp_path / "first"))
    with zipfile.ZipFile(mirror / name, "w") as changed:
        changed.writestr("metadata.json", '{"conda_pkg_format_version": 2}')
        tarfile.open(tmp_path / "empty", "w:zst").close()
        for part in ("info", "pkg"):
            changed.write(tmp_path / "empty", f"{part}-{Path(name).stem}.tar.zst")
    with pytest.raises(Unavailable, match="does not have the SHA-256"):
        list(interpreter_entries("amd64", tmp_path / "second"))
