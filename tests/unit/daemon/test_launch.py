"""Tests how a command starts the daemon if no daemon is running."""

import errno
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, Unavailable
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon import launch


@pytest.fixture
def failing_daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Replace the daemon with a program that fails, and return the path of the program's log."""
    program = tmp_path / "python"
    program.write_text("#!/bin/sh\necho it cannot run; exit 3\n")
    program.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(program))
    monkeypatch.setattr(launch, "LOG", tmp_path / "log")
    return tmp_path / "log"


def test_permission_error_suggests_root(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: object, *others: object) -> int:
        raise PermissionError(errno.EACCES, "Permission denied", str(path))

    monkeypatch.setattr(launch.os, "open", refuse)
    with pytest.raises(
        FailedPrecondition, match=r"Permission denied: /var/log/pyswarm.log\): run this command as root"
    ):
        launch.start_daemon("/some/socket", lambda: False)


def test_failing_daemon_is_reported_with_its_log(failing_daemon: Path) -> None:
    with pytest.raises(Unavailable, match=rf"failed to start \(exit status 3\); see {failing_daemon}"):
        launch.start_daemon("/some/socket", lambda: False)
    assert failing_daemon.read_text() == "it cannot run\n"
    assert stat.S_IMODE(failing_daemon.stat().st_mode) == 0o600


def test_unresponsive_daemon_is_reported(failing_daemon: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Path(sys.executable).write_text("#!/bin/sh\nexec sleep 60\n")
    monkeypatch.setattr(launch, "_SECONDS", 0.1)
    started: list[subprocess.Popen[bytes]] = []
    detached = launch.detached
    monkeypatch.setattr(launch, "detached", lambda path: started.append(detached(path)) or started[0])
    with pytest.raises(Unavailable, match=r"does not answer on /some/socket; see "):
        launch.start_daemon("/some/socket", lambda: False)
    started[0].kill()
    started[0].wait()


@pytest.fixture
def systemctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install a fake `systemctl` that writes its arguments into a file, and pretend that the unit is installed."""
    program = tmp_path / "systemctl"
    program.write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/called\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(launch, "_unit_installed", lambda: True)
    return program


def test_installed_unit_is_started_through_systemctl(systemctl: Path) -> None:
    called = systemctl.with_name("called")
    launch.start_daemon(DEFAULT_SOCKET, called.exists)
    assert called.read_text() == "start pyswarm.service\n"


def test_failure_of_systemctl_is_reported(systemctl: Path) -> None:
    systemctl.write_text("#!/bin/sh\necho Unit pyswarm.service is masked. >&2; exit 1\n")
    with pytest.raises(Unavailable, match=r"is masked\.; see `journalctl -u pyswarm\.service`"):
        launch.start_daemon(DEFAULT_SOCKET, lambda: False)
