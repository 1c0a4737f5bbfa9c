"""A registry on loopback that receives one `docker push`. Unlike `docker save`, a push reads only the missing layers.

It uses the standard library's server, because importing aiohttp would take longer than most pushes.
"""

import base64
import hmac
import json
import re
import secrets
import socketserver
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any

from core.docker.image_archive import BlobFolder
from core.errors import PyswarmError, Unavailable
from core.ports import PUSH_PORTS

HOST = "127.0.0.1"
_REPOSITORY = "pyswarm-build"
_UPLOADS = f"/v2/{_REPOSITORY}/blobs/uploads/"
_BLOB = re.compile(rf"/v2/{_REPOSITORY}/blobs/(sha256:[0-9a-f]{{64}})")
_CHUNK = 1 << 20
_POLL = 0.01

StoredSize = Callable[[str], int | None]
"""Returns the size of the blob with this digest if the cluster has it."""


class PushEndpoint(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 32

    def __init__(self, port: int, blobs: BlobFolder, stored_size: StoredSize) -> None:
        super().__init__((HOST, port), _Handler)
        self.blobs = blobs
        self.address = f"{HOST}:{port}"
        self.image = f"{self.address}/{_REPOSITORY}"
        self.credentials = base64.b64encode(f"pyswarm:{secrets.token_hex(32)}".encode()).decode()
        self.manifest: Any = None
        """The last manifest or index that the engine has sent."""
        self.has_login = False
        self.has_failed = False
        self._stored_size = stored_size
        self._lock = threading.Lock()

    def size(self, digest: str) -> int | None:
        """Return the size of a blob that the engine need not send."""
        with suppress(FileNotFoundError):
            return self.blobs.path(digest).stat().st_size
        with self._lock:
            if (size := self._stored_size(digest)) is not None:
                self.blobs.elsewhere.add(digest)
        return size


@contextmanager
def push_endpoint(blobs: BlobFolder, stored_size: StoredSize) -> Iterator[PushEndpoint]:
    """Serve until the block ends. Raises Unavailable if no port is free."""
    for port in PUSH_PORTS:
        with suppress(OSError):
            endpoint = PushEndpoint(port, blobs, stored_size)
            break
    else:
        raise Unavailable(f"the TCP ports {PUSH_PORTS[0]} to {PUSH_PORTS[-1]} of {HOST} are in use")
    with endpoint:
        threading.Thread(target=endpoint.serve_forever, args=(_POLL,), daemon=True).start()
        try:
            yield endpoint
        finally:
            endpoint.shutdown()


class _Handler(BaseHTTPRequestHandler):
    server: PushEndpoint
    timeout = 60
    default_request_version = "HTTP/1.0"
    """Engines try TLS first, and change to plain HTTP if the response has a status line."""

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, format: str, *args: object) -> None:
        pass

    def do_GET(self) -> None:
        expected = f"Basic {self.server.credentials}".encode()
        if not hmac.compare_digest(self.headers.get("Authorization", "").encode(), expected):
            return self._respond(HTTPStatus.UNAUTHORIZED, {"WWW-Authenticate": 'Basic realm="pyswarm"'})
        self.server.has_login = True
        try:
            status, headers = self._outcome()
        except OSError, ValueError, PyswarmError:
            self.server.has_failed = True
            status, headers = HTTPStatus.INTERNAL_SERVER_ERROR, {}
        return self._respond(status, headers)

    do_HEAD = do_POST = do_PATCH = do_PUT = do_GET

    def _outcome(self) -> tuple[HTTPStatus, Mapping[str, object]]:
        """Handle the request. Engines send each blob in one request, so an upload needs no state."""
        blobs, wanted = self.server.blobs, _BLOB.fullmatch(self.path)
        match self.command:
            case "HEAD" if wanted and (size := self.server.size(wanted[1])) is not None:
                return HTTPStatus.OK, {"Content-Length": size, "Docker-Content-Digest": wanted[1]}
            case "POST" | "PATCH":
                size = blobs.path(blobs.write(self._body())).stat().st_size
                return HTTPStatus.ACCEPTED, {"Location": f"{_UPLOADS}1", "Range": f"0-{max(0, size - 1)}"}
            case "PUT":
                digest = blobs.write(self._body())
                if not self.path.startswith(_UPLOADS):
                    self.server.manifest = json.loads(blobs.read(digest))
                return HTTPStatus.CREATED, {"Docker-Content-Digest": digest}
        return HTTPStatus.OK if self.path == "/v2/" else HTTPStatus.NOT_FOUND, {}

    def _body(self) -> Iterator[bytes]:
        if self.headers.get("Transfer-Encoding") != "chunked":
            yield from self._read(int(self.headers.get("Content-Length", 0)))
            return
        while size := int(self.rfile.readline(), 16):
            yield from self._read(size)
            self.rfile.readline()
        self.rfile.readline()

    def _read(self, size: int) -> Iterator[bytes]:
        while size > 0:
            if not (data := self.rfile.read(min(size, _CHUNK))):
                raise ConnectionResetError
            size -= len(data)
            yield data

    def _respond(self, status: HTTPStatus, headers: Mapping[str, object]) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": 0, "Docker-Distribution-Api-Version": "registry/2.0", **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
