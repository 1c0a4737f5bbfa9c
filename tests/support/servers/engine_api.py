"""Calls the API of a Docker Engine on its Unix socket, which takes much less time than the docker command."""

import http.client
import json
import socket
from pathlib import Path
from typing import Any


class EngineApi:
    def __init__(self, path: Path) -> None:
        self.socket = path

    def containers(self, all: bool = True, **filters: list[str]) -> list[dict[str, Any]]:
        """Return the containers. `all` includes those that do not run."""
        query = f"all={all:d}&filters={json.dumps(filters)}"
        found: list[dict[str, Any]] = self.request("GET", f"/containers/json?{query}")
        return found

    def request(self, method: str, path: str, body: bytes = b"", kind: str = "json") -> Any:
        data = self.ask(method, path, body, kind)
        return json.loads(data) if data else None

    def ask(
        self, method: str, path: str, body: bytes = b"", kind: str = "json", headers: dict[str, str] | None = None
    ) -> bytes:
        """Return the whole body of the response, even if it is a stream."""
        connection = _UnixConnection(self.socket)
        headers = {"Content-Type": f"application/{kind}", **(headers or {})}
        try:
            connection.request(method, path.replace(" ", ""), body, headers)
            response = connection.getresponse()
            data = response.read()
        finally:
            connection.close()
        assert response.status < 400, data
        return data


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path) -> None:
        super().__init__("engine", timeout=60)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))
