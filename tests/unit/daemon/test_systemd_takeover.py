"""Starts two daemons with the same state folder.

The second daemon replaces the first one if systemd has started only the second one. Otherwise, the second daemon fails.
"""

import subprocess
import sys
from collections.abc import Callable, Iterator
from configparser import RawConfigParser
from pathlib import Path

import pytest

from pyswarm.client.connection import Client
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon import launch
from tests.support.waiting import TIMEOUT, wait_for

pytestmark = pytest.mark.slow
UNIT = Path(launch.__file__).with_name("pyswarm.service")
# Runs a command as systemd does: SYSTEMD_EXEC_PID is the process id of the service's main process.
AS_SYSTEMD = ["sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$@"', "sh"]

Start = Callable[..., subprocess.Popen[bytes]]


def unit() -> RawConfigParser:
    parser = RawConfigParser(strict=False)
    parser.optionxform = str  # type: ignore[assignment,method-assign]
    parser.read(UNIT)
    return parser


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts a daemon as the systemd unit does, but in the test's folder.

    The words in `prefix` are put before the command.
    """
    started: list[subprocess.Popen[bytes]] = []
    _, *arguments = unit()["Service"]["ExecStart"].split()

    def run(*prefix: str) -> subprocess.Popen[bytes]:
        command = [*prefix, sys.executable, "-m", "pyswarm", *arguments]
        command += ["--state-dir", f"{tmp_path}/state", "--socket", f"{tmp_path}/socket", "--metrics-addr", ""]
        with (tmp_path / f"log{len(started)}").open("w") as log:
            started.append(subprocess.Popen([*command, "--engine", f"unix://{tmp_path}/none"], stdout=log, stderr=log))
        return started[-1]

    yield run
    for process in started:
        process.kill()
        process.wait()


def answers(tmp_path: Path, process: subprocess.Popen[bytes]) -> bool:
    assert process.poll() is None, "the daemon has ended"
    return Client(f"unix://{tmp_path}/socket").is_up()


def test_service_takes_over_from_a_daemon_started_by_hand(tmp_path: Path, start: Start) -> None:
    detached = start()
    wait_for("the first daemon answers", lambda: answers(tmp_path, detached))
    service = start(*AS_SYSTEMD)
    assert detached.wait(TIMEOUT) == 0
    wait_for("the service answers", lambda: answers(tmp_path, service))


@pytest.mark.parametrize(("first", "second"), [([], []), (AS_SYSTEMD, AS_SYSTEMD)])
def test_second_daemon_fails_if_both_or_neither_run_under_systemd(
    tmp_path: Path, start: Start, first: list[str], second: list[str]
) -> None:
    owner = start(*first)
    wait_for("the first daemon answers", lambda: answers(tmp_path, owner))
    assert start(*second).wait(TIMEOUT) == 1
    assert "another pyswarm daemon uses" in (tmp_path / "log1").read_text()
    assert answers(tmp_path, owner)


def test_stopping_the_unit_keeps_the_folder_of_the_socket() -> None:
    service = unit()["Service"]
    assert Path("/run", service["RuntimeDirectory"]) == Path(DEFAULT_SOCKET).parent
    assert service["RuntimeDirectoryPreserve"] == "yes"
