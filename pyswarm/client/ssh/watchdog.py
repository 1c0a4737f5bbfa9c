"""Notices that a daemon no longer responds, even if its host's SSH server still does."""

import http.client
import threading
from collections.abc import Callable
from contextlib import closing

from pyswarm.client.time_limit import PROBE_INTERVAL, SILENCE
from pyswarm.client.unix_http import UnixConnection


class Watchdog:
    """Pings the daemon at the socket `path` until `close`, and calls `on_silence` once if a ping gets no response.

    It keeps its connection, because a new one needs more round trips, which are slow during an upload.
    """

    def __init__(self, path: str, on_silence: Callable[[Watchdog], None]) -> None:
        self._path = path
        self._on_silence = on_silence
        self._closed = threading.Event()
        threading.Thread(target=self._watch, daemon=True).start()

    def close(self) -> None:
        self._closed.set()

    def _watch(self) -> None:
        with closing(UnixConnection(self._path)) as connection:
            while not self._closed.wait(PROBE_INTERVAL):
                try:
                    connection.ping(SILENCE)
                except TimeoutError:
                    self._on_silence(self)
                    return
                except OSError, http.client.HTTPException:
                    continue  # the other connections have got their own errors
