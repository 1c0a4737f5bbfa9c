"""The OCI endpoint on loopback, from which the node's engine pulls the cluster's images.

It serves the part of the distribution API that a pull by digest needs. Each pull has its own password, which is valid
for one image, and only during the pull.

By default, engines accept plain HTTP from loopback, and some try nothing else. From version 29.10 on, any value of
`insecure-registries` replaces that default. So the endpoint also speaks TLS, with a certificate that the engine trusts.
"""

import asyncio
import base64
import errno
import hashlib
import json
import logging
import re
import secrets
import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web

from core.docker.images import split_reference
from core.errors import PyswarmError, Unavailable
from core.model import Blob, ImageOrder
from core.ports import IMAGE_PORTS
from identity.root import create_self_signed
from identity.tls import load_certificate
from worker.images import trust
from worker.images.fetcher import Fetcher
from worker.images.listener import Listener
from worker.images.store import CHUNK, BlobStore

HOST = "127.0.0.1"
"""Engines use no proxy for this address."""
MAX_CONNECTIONS = 128
_USER = "pyswarm"
_PATH = re.compile(r"/v2/.+/(?:manifests|blobs)/(?P<digest>[^/]+)")
_HEADERS = {"Docker-Distribution-Api-Version": "registry/2.0"}


@dataclass(frozen=True, slots=True)
class Pull:
    order: ImageOrder
    image: str
    """The name that the engine must pull."""
    registry_auth: str = field(repr=False)
    failure: asyncio.Future[PyswarmError]
    """Set when a blob cannot be served. The engine would retry for a minute, and then report only an early end."""


class Endpoint:
    """Listens from the first pull until `close`, on the first free one of `ports`.

    `certificates` is the folder with the certificates that the engine trusts; None if it checks none on loopback.
    """

    def __init__(
        self, store: BlobStore, fetcher: Fetcher, certificates: Path | None, ports: Iterable[int] = IMAGE_PORTS
    ) -> None:
        self._certificates = certificates
        self._certificate, private_key = create_self_signed(HOST)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        load_certificate(self._tls, private_key + self._certificate)
        self._store = store
        self._fetcher = fetcher
        self._ports = tuple(ports)
        self._pulls: dict[bytes, Pull] = {}
        """By the hash of the header Authorization, so that the time of a lookup says nothing about a password."""
        self._authorized: set[web.RequestHandler] = set()
        # aiohttp would log a traceback for each invalid request, which any local user can send.
        quiet = logging.Logger("endpoint", logging.CRITICAL)
        self._server = web.Server(self._respond, handler_cancellation=True, access_log=None, logger=quiet)
        self._listener: Listener | None = None
        self._opening = asyncio.Lock()

    @asynccontextmanager
    async def offer(self, order: ImageOrder) -> AsyncIterator[Pull]:
        """Serve the image until the block ends. Raises Unavailable if no port is free."""
        async with self._opening:
            self._listener = self._listener or self._listen()
            address = f"{HOST}:{self._listener.port}"
            if self._certificates is not None:  # at each pull, because other programs manage this folder too
                await asyncio.to_thread(trust.add_certificate, self._certificates / address, self._certificate)
        name, _, digest = split_reference(order.reference)
        password = secrets.token_hex(32)
        auth = json.dumps({"username": _USER, "password": password, "serveraddress": address})
        key = _key("Basic " + base64.b64encode(f"{_USER}:{password}".encode()).decode())
        self._pulls[key] = Pull(
            order,
            f"{address}/{name}@{digest}",
            base64.urlsafe_b64encode(auth.encode()).decode(),
            asyncio.get_running_loop().create_future(),
        )
        try:
            yield self._pulls[key]
        finally:
            del self._pulls[key]

    async def close(self) -> None:
        listener, self._listener = self._listener, None
        if listener is None:
            return
        if self._certificates is not None:
            await asyncio.to_thread(trust.remove_certificate, self._certificates / f"{HOST}:{listener.port}")
        await listener.close()
        self._server.pre_shutdown()
        await self._server.shutdown(0.1)

    def _listen(self) -> Listener:
        for port in self._ports:
            try:
                return Listener((HOST, port), self._tls, self._new_connection)
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise Unavailable(f"cannot listen on {HOST}:{port}: {error.strerror}") from None
        raise Unavailable(f"the TCP ports {self._ports[0]} to {self._ports[-1]} of {HOST} are in use: free one of them")

    def _new_connection(self) -> asyncio.Protocol:
        """Close the oldest connections without a password, so that local users cannot use up the daemon's files."""
        connections = self._server.connections
        self._authorized &= set(connections)
        others = [connection for connection in connections if connection not in self._authorized]
        for connection in others[: max(0, len(others) + 1 - MAX_CONNECTIONS)]:
            connection.force_close()
        return self._server()

    async def _respond(self, request: web.BaseRequest) -> web.StreamResponse:
        pull = self._pulls.get(_key(request.headers.get("Authorization", "")))
        if pull is None:
            response = _error(401, "UNAUTHORIZED", "authentication required")
            response.headers["WWW-Authenticate"] = 'Basic realm="pyswarm"'
            return response
        self._authorized.add(request.protocol)
        if request.method not in ("GET", "HEAD"):
            return _error(405, "UNSUPPORTED", "this endpoint only serves pulls")
        if request.path == "/v2/":
            return web.json_response({}, headers=_HEADERS)
        match = _PATH.fullmatch(request.path)
        blob = next((blob for blob in pull.order.blobs if match and blob.digest == match["digest"]), None)
        if blob is None:
            return _error(404, "BLOB_UNKNOWN", "the image has no such blob")
        return await self._send(request, pull, blob)

    async def _send(self, request: web.BaseRequest, pull: Pull, blob: Blob) -> web.StreamResponse:
        """Send the headers at once, because engines limit the wait for them, and a fetch can take long."""
        response = web.StreamResponse(headers={**_HEADERS, "Docker-Content-Digest": blob.digest})
        response.content_type = blob.media_type or "application/octet-stream"
        response.content_length = blob.size
        await response.prepare(request)
        if request.method == "GET":
            try:
                await self._fetcher.fetch(pull.order, blob)
                await self._copy(blob, response)
            except PyswarmError as error:
                if not pull.failure.done():
                    pull.failure.set_result(error)
                response.force_close()
        return response

    async def _copy(self, blob: Blob, response: web.StreamResponse) -> None:
        try:
            file = self._store.path(blob.digest).open("rb")
        except OSError as error:
            raise Unavailable(f"cannot read blob {blob.digest}: {error.strerror}") from None
        with file:
            while chunk := await asyncio.to_thread(file.read, CHUNK):
                await response.write(chunk)


def _key(authorization: str) -> bytes:
    return hashlib.sha256(authorization.encode(errors="replace")).digest()


def _error(status: int, code: str, message: str) -> web.Response:
    return web.json_response({"errors": [{"code": code, "message": message}]}, status=status, headers=_HEADERS)
