"""The daemon notifies systemd's watchdog only while its event loop runs, and logs where it hangs or crashes."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pyswarm.client.connection import Client
from pyswarm.daemon.main import Watchdog
from tests.support.processes import engineless_daemon
from tests.support.waiting import wait_for

DAEMON = """
import asyncio, os, sys, time
from pyswarm.daemon.main import Watchdog

def hang():
    print("NOTIFY_SOCKET" in os.environ, flush=True)
    time.sleep(600)

async def main():
    task = asyncio.create_task(Watchdog().run())
    await asyncio.to_thread(sys.stdin.readline)
    hang()

asyncio.run(main())
"""


def test_hanging_daemon_stops_notifying_and_prints_its_stack_when_it_is_ended(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(60)
        variables = {**os.environ, "NOTIFY_SOCKET": str(tmp_path / "notify"), "WATCHDOG_USEC": "40000"}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with subprocess.Popen([sys.executable, "-c", DAEMON], env=variables, text=True, **pipes) as daemon:
            try:
                assert [systemd.recv(100) for _ in range(3)] == [b"WATCHDOG=1"] * 3
                print(file=daemon.stdin, flush=True)
                assert daemon.stdout.readline() == "False\n", "child processes must not inherit the socket"
                systemd.settimeout(0.2)
                with pytest.raises(TimeoutError):
                    [systemd.recv(100) for _ in range(1000)]  # more than the socket's queue holds
            finally:
                daemon.send_signal(signal.SIGALRM)
            assert "in hang" in daemon.stderr.read()
    assert daemon.returncode == -signal.SIGALRM


@pytest.mark.slow
def test_crashing_daemon_prints_its_stack(tmp_path: Path) -> None:
    client = Client(f"unix://{tmp_path}/socket")
    command = [sys.executable, "-P", engineless_daemon.__file__, "host", "daemon", "--metrics-addr", ""]
    command += ["--engine", f"unix://{tmp_path}/none", "--state-dir", "state", "--socket", client.socket_path]
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as daemon:
        try:
            wait_for("the daemon answers", client.is_up)
        finally:
            daemon.send_signal(signal.SIGSEGV)
        log = daemon.stderr.read()
    assert daemon.returncode == -signal.SIGSEGV
    assert "Segmentation fault" in log
    assert "pyswarm/daemon/main.py" in log


async def test_watchdog_returns_at_once_without_systemd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    monkeypatch.delenv("WATCHDOG_USEC", raising=False)
    assert await Watchdog().run() is None
