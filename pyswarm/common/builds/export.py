"""Gets an image's blobs out of an engine.

`docker save` reads all layers, which takes seconds for each 100 MB. So an engine that shares this machine's loopback
interface pushes the image to a temporary endpoint instead, and skips the layers that the cluster has.
"""

import json
import re
import socket
import socketserver
import threading
import uuid
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from core.errors import PyswarmError
from core.image_archive import BlobFolder, SavedImage
from pyswarm.common.builds.docker import Docker

_PORT = 27947
"""Used if it is free. An engine remembers compressed layers for each address, and otherwise compresses small ones
again."""
_CHUNK = 1 << 20
_ALWAYS_RECEIVED = 1 << 18
"""Blobs up to this size are received even if the cluster has them, because the config must be read."""
_PATH = re.compile(r"/v2/image/(manifests|blobs/uploads|blobs)/([^/]*)")
_NO_IMAGE = f"sha256:{'0' * 64}"
_TLS_HANDSHAKE = b"\x16"

StoredSizes = Callable[[Collection[str]], Mapping[str, int]]
"""Returns the sizes of those of the blobs that the cluster has. Any thread may call it."""


def export_image(docker: Docker, image_id: str, folder: Path, stored_sizes: StoredSizes) -> list[SavedImage]:
    """Write the image's blobs into `folder`. Layers that the cluster has may be left out."""
    with suppress(PyswarmError, OSError), _serving(BlobFolder(folder), stored_sizes) as endpoint:
        if images := _pushed(docker, image_id, endpoint):
            return images
    return docker.save(image_id, folder)


def _pushed(docker: Docker, image_id: str, endpoint: "_Endpoint") -> list[SavedImage]:
    name = f"127.0.0.1:{endpoint.server_address[1]}/image"
    # The engine may run on another machine, where another program has this port. That program must not get the image.
    with suppress(PyswarmError):
        docker.run("pull", f"{name}@{_NO_IMAGE}")
    if not endpoint.is_reached or not docker.inspect(image_id)["RepoTags"]:  # removing a last tag deletes the image
        return []
    docker.run("tag", image_id, tag := f"{name}:{uuid.uuid4().hex}")
    try:
        docker.run("push", "--quiet", tag)
    finally:
        docker.run("image", "rm", tag)
    # Any local user can reach the endpoint. The id is the digest of the config, or of the manifest or index.
    for digest in endpoint.manifests:
        with suppress(ValueError, AttributeError):
            document = json.loads(endpoint.blobs.read(digest))
            if image_id in (digest, document.get("config", {}).get("digest")):
                return endpoint.blobs.images(document, endpoint.skipped)
    return []


@contextmanager
def _serving(blobs: BlobFolder, stored_sizes: StoredSizes) -> Iterator["_Endpoint"]:
    try:
        endpoint = _Endpoint(_PORT, blobs, stored_sizes)
    except OSError:
        endpoint = _Endpoint(0, blobs, stored_sizes)
    with endpoint:
        threading.Thread(target=endpoint.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield endpoint
        finally:
            endpoint.shutdown()


class _Endpoint(socketserver.ThreadingTCPServer):
    """The part of a registry that `docker push` needs. It sends no blob."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int, blobs: BlobFolder, stored_sizes: StoredSizes) -> None:
        super().__init__(("127.0.0.1", port), _Request)
        self.blobs = blobs
        self.stored_sizes = stored_sizes
        self.is_reached = False
        self.manifests: list[str] = []
        self.skipped: set[str] = set()
        """The layers that the engine need not send."""
        self.uploads: dict[str, str] = {}
        """The digests of the uploads whose data has arrived, by their ids."""


class _Request(BaseHTTPRequestHandler):
    server: _Endpoint
    timeout = 300

    def handle(self) -> None:
        with suppress(OSError):
            if self.connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE:  # engines try HTTPS first
                self.connection.recv(_CHUNK)
                self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
            else:
                super().handle()

    def _handle(self) -> None:
        try:
            status, headers = self._response()
        except (OSError, ValueError, KeyError, PyswarmError):
            status, headers = HTTPStatus.FORBIDDEN, {}
        # After any other error, an engine would try again for a minute.
        body = b'{"errors":[{"code":"DENIED"}]}' if status == HTTPStatus.FORBIDDEN else b""
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), "Content-Type": "application/json", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = do_POST = do_PATCH = do_PUT = _handle

    def _response(self) -> tuple[HTTPStatus, dict[str, str]]:
        server, target = self.server, urlsplit(self.path)
        match = _PATH.fullmatch(target.path)
        kind, name = match.groups() if match else ("", "")
        server.is_reached |= name == _NO_IMAGE
        match self.command, kind:
            case "GET", "":
                return HTTPStatus.OK, {}
            case "HEAD", "blobs" if (size := self._size(name)) is not None:
                return HTTPStatus.OK, {"Content-Length": str(size), "Docker-Content-Digest": name}
            case "POST", "blobs/uploads":
                return HTTPStatus.ACCEPTED, {"Location": f"{target.path}{uuid.uuid4().hex}"}
            case "PATCH", "blobs/uploads":
                server.uploads[name] = digest = server.blobs.write(self._body())
                size = server.blobs.path(digest).stat().st_size
                return HTTPStatus.ACCEPTED, {"Location": target.path, "Range": f"0-{max(size - 1, 0)}"}
            case "PUT", "blobs/uploads":
                digest = server.uploads.get(name) or server.blobs.write(self._body())
                is_intact = [digest] == parse_qs(target.query)["digest"]
                return HTTPStatus.CREATED if is_intact else HTTPStatus.FORBIDDEN, {"Docker-Content-Digest": digest}
            case "PUT", "manifests":
                server.manifests.append(digest := server.blobs.write(self._body()))
                return HTTPStatus.CREATED, {"Docker-Content-Digest": digest}
        return HTTPStatus.NOT_FOUND, {}

    def _size(self, digest: str) -> int | None:
        """Return the size of a blob that the engine need not send."""
        if (path := self.server.blobs.path(digest)).exists():
            return path.stat().st_size
        size = self.server.stored_sizes([digest]).get(digest, 0)
        if size <= _ALWAYS_RECEIVED:
            return None
        self.server.skipped.add(digest)
        return size

    def _body(self) -> Iterator[bytes]:
        if self.headers.get("Transfer-Encoding") != "chunked":
            yield from self._read(int(self.headers.get("Content-Length", 0)))
            return
        while size := int(self.rfile.readline(_CHUNK), 16):
            yield from self._read(size)
            self.rfile.readline(_CHUNK)
        self.rfile.readline(_CHUNK)

    def _read(self, size: int) -> Iterator[bytes]:
        while size > 0:
            if not (chunk := self.rfile.read(min(size, _CHUNK))):
                raise ConnectionResetError
            size -= len(chunk)
            yield chunk

    def log_message(self, format: str, *args: object) -> None:
        pass
