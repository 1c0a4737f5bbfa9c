"""What the gateway and its clients share: links, and the frames of a connection."""

import asyncio
import hashlib
import json
import re
import socket
import ssl
from contextlib import closing, suppress
from dataclasses import dataclass, field

from core.errors import RETRY_HEADER, InvalidArgument, PyswarmError, Unauthenticated, Unavailable
from core.transport.hijack import Connection, until_closed

INTERNAL_NAME = "_gateway._pyswarm.internal"
"""Clients ask for the certificate of this name. Because of the underscores, no route and no wildcard can have it."""
GATEWAY_USER = 61076
"""The user and group id of the gateway's process. No distribution assigns it, so no other process has it."""
PROTOCOL = "pyswarm"
"""The header `Upgrade` of a client's connection."""
ADDRESS_HEADER = "Pyswarm-Client-Address"
"""The gateway sets it in the requests with which clients log in."""
LIMITED_HEADER = "Pyswarm-Client-Limited"
"""The gateway adds it after too many failed logins from that address. A further failure gets no audit line."""
INVITATION = "psi_"
"""The prefix of an invitation."""
TOKEN = "pst_"  # noqa: S105 - only a prefix
"""The prefix of a token."""
SECRET = re.compile(r"ps[it]_[0-9a-f]{64}")
_ADDRESS = r"(?![^,]*[0-9a-f]{48})[0-9A-Za-z.:-]{1,253}"
"""Excludes long runs of hex digits: such a run is a damaged secret, which must reach no DNS server or error."""
_LINK = re.compile(
    r"https://(?P<host>[a-z0-9.-]{1,253}):(?P<port>[1-9][0-9]{0,4})/#(?P<root>[0-9a-f]{64})"
    rf"(?P<addresses>(?:,{_ADDRESS}){{0,32}})(?:,(?P<secret>{SECRET.pattern}))?"
)
_RESPONSE = re.compile(
    rb"HTTP/1\.1 (?P<status>\d{3})(?:.*\r\ncontent-length: *(?P<length>\d{1,6})\r\n)?", re.IGNORECASE | re.DOTALL
)
_MAX_FRAME = 1 << 18
_HEAD = 4
"""A frame begins with its length, in this many bytes."""
_CLOSE = b"\xff" * _HEAD
"""Like any length above the maximum, it makes the other side close the connection."""
_CLOSE_SECONDS = 30.0
_KEEPALIVE_OPTIONS = {
    "TCP_KEEPIDLE": 10,
    "TCP_KEEPALIVE": 10,  # the name of TCP_KEEPIDLE on macOS
    "TCP_KEEPINTVL": 5,
    "TCP_KEEPCNT": 3,
}


@dataclass(frozen=True)
class Link:
    """All that a browser or a client needs to log in. Browsers do not send the part after `#`."""

    host: str
    port: int
    root: str
    """The `digest_of` the cluster's certificate `@root`."""
    addresses: tuple[str, ...] = ()
    """Those of the managers, so that a client needs no DNS."""
    secret: str = field(default="", repr=False)
    """An invitation or a token, if any."""

    def __str__(self) -> str:
        return f"https://{self.host}:{self.port}"

    @property
    def text(self) -> str:
        parts = [part for part in (self.root, *self.addresses, self.secret) if part]
        return f"{self}/#{','.join(parts)}"


def parse_link(text: str) -> Link:
    """Return the link in `text`, in which a mail may have broken lines. The error does not quote the text."""
    unbroken = "".join(text.split())
    found = _LINK.fullmatch(unbroken.strip("<>\"'"))
    if found is None or int(found["port"]) > 65535:
        raise InvalidArgument("this is not a link to a gateway: copy all of it, from `https://` to the end of the line")
    addresses = tuple(found["addresses"].split(",")[1:])
    return Link(found["host"], int(found["port"]), found["root"], addresses, found["secret"] or "")


def digest_of(certificate: str) -> str:
    """Return the SHA-256 digest of a certificate in PEM. Raises ValueError."""
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate)).hexdigest()


def keep_alive(connection: socket.socket) -> None:
    """Let the kernel end an idle TCP connection within half a minute after the other machine is lost."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _KEEPALIVE_OPTIONS.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


async def exchange(connection: Connection, call: str, headers: str, body: bytes = b"") -> bytes:
    """Make one HTTP call, such as `GET /`, and return the body of the response. The connection stays open.

    After a failure, close it. Raise Unauthenticated for a refused login, Unavailable for other errors, and OSError.
    """
    reader, writer = connection
    try:
        writer.write(f"{call} HTTP/1.1\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        return await _read_response(reader)
    except BaseException:
        writer.close()
        raise


async def _read_response(reader: asyncio.StreamReader) -> bytes:
    try:
        head = _RESPONSE.match(await reader.readuntil(b"\r\n\r\n"))
        if head is None:
            raise ValueError
        status = int(head["status"])
        body = await reader.readexactly(int(head["length"] or 0))
        if status < 400:
            return body
        refusal = json.loads(body)
        message = str(refusal["message"])
    except EOFError, asyncio.LimitOverrunError, ValueError, LookupError, TypeError:
        raise ConnectionError("the response is not that of a gateway") from None
    if status == 401 or refusal.get("code") == Unauthenticated.code:
        raise Unauthenticated(message)
    raise Unavailable(message)


async def refuse(connection: Connection, error: PyswarmError) -> None:
    """Answer the first request on a connection with an error, and close the connection."""
    reader, writer = connection
    status = 401 if isinstance(error, Unauthenticated) else 503
    body = json.dumps({"message": error.message})
    head = f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close"
    if status == 503:
        head += f"\r\n{RETRY_HEADER}: 1"
    with closing(writer), suppress(OSError):
        await reader.read(_MAX_FRAME)  # clients do not expect a response before their request
        writer.write(f"HTTP/1.1 {status} Error\r\n{head}\r\n\r\n{body}".encode())


async def join(local: Connection, other: Connection, is_framed: bool = True) -> None:
    """Copy data between a Unix socket and another connection until one of them closes. Then close both.

    asyncio's TLS cannot close one direction, as `exec -i` needs. So with `is_framed`, each piece on `other` follows its
    length, and an empty piece is the end.
    """
    _, local_writer = local
    other_reader, other_writer = other
    sending = asyncio.create_task(_copy(local, other_writer, adds_frames=is_framed))
    if is_framed:
        receiving = asyncio.create_task(_copy_from_frames(other_reader, local_writer))
    else:
        receiving = asyncio.create_task(_copy(other, local_writer, adds_frames=False))
    running = [sending, receiving]
    try:
        await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
        if is_framed and not receiving.done():
            # Closing while the other side still sends would reset the connection, and drop what it has not read yet.
            await _write(other_writer, _CLOSE)
            await asyncio.wait(running, timeout=_CLOSE_SECONDS)
    finally:
        local_writer.close()
        other_writer.close()
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)


async def _copy(source: Connection, target: asyncio.StreamWriter, adds_frames: bool) -> None:
    """Copy the data and its end. Then wait until `source` is closed."""
    reader, writer = source
    while True:
        data = await reader.read(_MAX_FRAME)
        if adds_frames:
            await _write(target, len(data).to_bytes(_HEAD, "big") + data)
        else:
            await _write(target, data)
        if not data:
            break
    await until_closed(writer)


async def _copy_from_frames(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copy the content of frames, until the other side asks to close the connection."""
    while True:
        size = int.from_bytes(await source.readexactly(_HEAD), "big")
        if size > _MAX_FRAME:
            return
        await _write(target, await source.readexactly(size))


async def _write(target: asyncio.StreamWriter, data: bytes) -> None:
    """Write the data, or the end if it is empty. After an error, the other direction still passes on what it has."""
    with suppress(OSError, RuntimeError):
        if target.is_closing():
            return
        if data:
            target.write(data)
        else:
            target.write_eof()
        await target.drain()
