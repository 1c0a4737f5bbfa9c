"""A fake daemon for tests of the commands. It records the requests and returns the responses that a test has set."""

import json
import sys
import threading
import zlib
from base64 import urlsafe_b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingMixIn, UnixStreamServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from core.formats import FORMAT
from pyswarm.common.greeting import FORMAT_HEADER

API_VERSION = "1.46"


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    """The path without the API version."""
    query: dict[str, str]
    body: Any
    credentials: Any
    """The decoded header X-Registry-Auth."""


class RecordingDaemon(ThreadingMixIn, UnixStreamServer):
    """A server on a unix socket. `answers` maps `METHOD /path` to a JSON value or bytes. Other requests get a 404."""

    daemon_threads = True

    def __init__(self, socket: Path) -> None:
        super().__init__(str(socket), _Handler)
        self.url = f"unix://{socket}"
        self.responses: dict[str, Any] = {}
        self.requests: list[Request] = []

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore clients that close the connection before the end of the response."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def written(self) -> list[Request]:
        """Return the requests that change something since the last call."""
        requests, self.requests = self.requests, []
        sent = [request for request in requests if request.method not in ("GET", "HEAD")]
        return [request for request in sent if request.path not in ("/pyswarm/hazards", "/pyswarm/batch")]


@contextmanager
def recording(socket: Path) -> Iterator[RecordingDaemon]:
    daemon = RecordingDaemon(socket)
    thread = threading.Thread(target=daemon.serve_forever, kwargs={"poll_interval": 0.05})
    thread.start()
    try:
        yield daemon
    finally:
        daemon.shutdown()
        thread.join()
        daemon.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: RecordingDaemon

    def address_string(self) -> str:
        return "unix"

    def log_message(self, *args: object) -> None:
        pass

    def _serve(self) -> None:
        target = urlsplit(self.path)
        path = target.path.removeprefix(f"/v{API_VERSION}").removeprefix("/v1.44")
        data = self._body()
        if self.headers.get("Content-Encoding") == "deflate":
            data = zlib.decompress(data)
        request = Request(
            self.command,
            path,
            dict(parse_qsl(target.query)),
            json.loads(data) if data else None,
            json.loads(urlsafe_b64decode(self.headers.get("X-Registry-Auth", "") or "bnVsbA==")),
        )
        self.server.requests.append(request)
        if path == "/_ping":
            self._respond(200, b"" if self.command == "HEAD" else b"OK")
        elif path.startswith("/pyswarm/hazards"):
            self._respond(200, b"[]")
        elif (response := f"{self.command} {path}") in self.server.responses:
            value = self.server.responses[response]
            self._respond(200, value if isinstance(value, bytes) else json.dumps(value).encode())
        else:
            self._respond(404, json.dumps({"message": f"the test has set no answer for {response}"}).encode())

    do_GET = do_HEAD = do_POST = do_DELETE = _serve

    def _body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        data = b""
        while size := int(self.rfile.readline(), 16):
            data += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return data

    def _respond(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Api-Version", API_VERSION)
        self.send_header(FORMAT_HEADER, str(FORMAT))
        self.send_header("Ostype", "linux")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
