"""Creates services in the background, to check that a cluster loses no acknowledged service."""

import threading
from uuid import uuid4

from core.errors import PyswarmError
from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

_PAUSE = 0.2
"""Pause in seconds after a failed write, and between writes if the writer is ahead of the test. This saves
processor time."""
_AHEAD = 30
"""The writer creates this many more services than requested with `more` before it begins to pause."""


class ServiceWriter:
    """Creates services without tasks, one after another, and adds their names to `acknowledged`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.acknowledged: list[str] = []
        self._goal = 0
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> ServiceWriter:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def more(self, count: int) -> None:
        """Wait until `count` more services are created."""
        goal = self._goal = len(self.acknowledged) + count
        wait_for(f"{count} more writes are acknowledged", lambda: len(self.acknowledged) >= goal)

    def _run(self) -> None:
        prefix, number = f"written-{uuid4().hex[:8]}", 0
        while not self._stop.is_set():
            number += 1
            if not self._create(f"{prefix}-{number}") or len(self.acknowledged) > self._goal + _AHEAD:
                self._stop.wait(_PAUSE)

    def _create(self, name: str) -> bool:
        """Return whether a manager has acknowledged the new service."""
        spec = {
            "Name": name,
            "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}},
            "Mode": {"Replicated": {"Replicas": 0}},
        }
        for manager in ("m1", "m2", "m3"):
            try:
                self._cluster.api(manager).post("/services/create", spec)
            except PyswarmError, OSError:
                continue
            self.acknowledged.append(name)
            return True
        return False
