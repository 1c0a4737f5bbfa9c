"""Raises errors in the background tasks of a real daemon on a host of the lab."""

import json
import socket
from pathlib import Path

from tests.support.lab.cluster import Cluster
from tests.support.lab.faulty.sitecustomize import SOCKET


class Faulty:
    """Starts the host's daemon. It finds the tasks in the event loop, so it also finds those that nothing restarts."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        cluster.start_daemon_from(Path(__file__).parent, name)
        self._socket = cluster.host(name).path(SOCKET)

    def tasks(self) -> set[tuple[str, str]]:
        """Return the function and the unique name of each task."""
        return self.raise_in("")

    def raise_in(self, function: str) -> set[tuple[str, str]]:
        """Raise an error in one task of the function. Return the tasks from before that."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self._socket))
            connection.sendall(f"{function}\n".encode())
            return {(function, name) for function, name in json.load(connection.makefile())}
