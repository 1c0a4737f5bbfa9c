"""Tells systemd's watchdog that the daemon's event loop still runs (see sd_notify(3))."""

import asyncio
import faulthandler
import os
import signal
import socket
from contextlib import suppress

_MESSAGES_PER_TIMEOUT = 4


class Watchdog:
    """Does nothing unless the unit sets WatchdogSec. Create it before any child process, which must not notify."""

    def __init__(self) -> None:
        address = os.environ.pop("NOTIFY_SOCKET", "")
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self._timeout = int(os.environ.pop("WATCHDOG_USEC", "0")) / 1e6
        if self._timeout:
            # The unit's WatchdogSignal. Unlike SIGABRT, it leaves no core dump, which would contain secrets.
            faulthandler.register(signal.SIGALRM, file=2, chain=True)

    async def run(self) -> None:
        """Notify systemd regularly, until cancelled."""
        while self._address and self._timeout:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock, suppress(OSError):  # systemd may be busy
                sock.sendto(b"WATCHDOG=1", socket.MSG_DONTWAIT, self._address)
            await asyncio.sleep(self._timeout / _MESSAGES_PER_TIMEOUT)
