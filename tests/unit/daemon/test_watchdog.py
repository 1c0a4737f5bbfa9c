"""The daemon notifies systemd's watchdog only while its event loop runs."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pyswarm.daemon.main import Watchdog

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


async def test_watchdog_returns_at_once_without_systemd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    monkeypatch.delenv("WATCHDOG_USEC", raising=False)
    assert await Watchdog().run() is None
