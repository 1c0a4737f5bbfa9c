"""An HTTP client for the daemon's unix socket. It uses only the standard library, for a fast start."""

import http.client
import json
import os
import shlex
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from io import BufferedReader, BytesIO
from typing import Any, BinaryIO, TypeVar
from urllib.parse import quote, urlencode

from core.errors import MAY_BE_MADE, FailedPrecondition, InvalidArgument, Unavailable
from core.levels import FIRST, LEVEL_HEADER
from pyswarm.client.errors import ApiError, CannotConnect
from pyswarm.common.socket_path import DEFAULT_SOCKET, HOST_VARIABLE

API_VERSION = "v1.44"
_CHUNK = 65536
_OTHER_ENGINES = {"Docker": "Docker Engine", "Libpod": "Podman"}
"""Engines that may listen on the socket instead of pyswarm. The keys are their names in the header `Server`."""
Json = Any
T = TypeVar("T")


class Client:
    """Paths do not contain the API version. Every call opens a new connection.

    Raises CannotConnect if no daemon listens, FailedPrecondition if the socket cannot be used, and ApiError for an
    error status. Raises Unavailable for a broken connection or a response that is not JSON.
    """

    def __init__(self, host: str, version: str = API_VERSION) -> None:
        self.host = host
        self._version = version
        self._is_checked = False

    @property
    def is_remote(self) -> bool:
        """Whether the daemon is reached through SSH, so that paths of this machine mean nothing to it."""
        return self.host.startswith("ssh://")

    @property
    def socket_path(self) -> str:
        scheme, separator, path = self.host.partition("://")
        if scheme != "unix" or not separator or not path.startswith("/"):
            raise FailedPrecondition(f"cannot use host {self.host!r}: write it like unix://{DEFAULT_SOCKET}")
        return path

    def is_up(self) -> bool:
        try:
            self.get("/_ping", parse=False)
        except CannotConnect:
            return False
        return True

    def feature_level(self) -> int:
        """Return the daemon's feature level (core.levels). Daemons below level 5 do not report it."""
        return int(self._send("GET", "/_ping", None, None).getheader(LEVEL_HEADER, FIRST))

    def get(
        self,
        path: str,
        query: Mapping[str, object] | None = None,
        parse: bool = True,
        headers: Mapping[str, str] | None = None,
    ) -> Json:
        return self._call("GET", path, query, None, parse, headers)

    def post(
        self,
        path: str,
        body: Json = None,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Json:
        return self._call("POST", path, query, body, True, headers)

    def delete(self, path: str, query: Mapping[str, object] | None = None) -> None:
        self._call("DELETE", path, query, None, True, None)

    def upload(self, path: str, file: BinaryIO, query: Mapping[str, object], headers: Mapping[str, str]) -> Json:
        return self._parsed(self._do(self._send("POST", path, query, file, headers).read))

    def stream(
        self, path: str, query: Mapping[str, object] | None = None, headers: Mapping[str, str] | None = None
    ) -> Iterator[bytes]:
        response = self._send("GET", path, query, None, headers)
        while chunk := self._do(lambda: response.read1(_CHUNK)):
            yield chunk

    def open_duplex(self, path: str, query: Mapping[str, object]) -> "Duplex":
        """Start a POST request. The caller then sends the body and receives the response at the same time."""
        self._check_engine()
        connection = self._connect()
        connection.putrequest("POST", self._target(path, query))
        connection.putheader("Transfer-Encoding", "chunked")
        self._do(connection.endheaders)
        response = self._do(connection.getresponse)
        if response.status >= 400:
            raise ApiError(response.status, reason_of(self._do(response.read)))
        return Duplex(connection.sock, response)

    def upgrade(self, path: str, body: Json) -> tuple[socket.socket, BufferedReader]:
        """Make a call that turns the connection into a raw stream. Return a socket to write to, and a file to read."""
        headers = {"Content-Type": "application/json", "Connection": "Upgrade", "Upgrade": "tcp"}
        response = self._send("POST", path, None, json.dumps(body), headers)
        reader, response.fp = response.fp, BufferedReader(BytesIO())  # keep `reader` open when `response` is deleted
        return socket.socket(fileno=os.dup(reader.fileno())), reader

    def _call(
        self,
        method: str,
        path: str,
        query: Mapping[str, object] | None,
        body: Json,
        parse: bool,
        headers: Mapping[str, str] | None,
    ) -> Json:
        data, kind = (None, {}) if body is None else (json.dumps(body), {"Content-Type": "application/json"})
        response = self._do(self._send(method, path, query, data, {**kind, **(headers or {})}).read)
        return self._parsed(response) if parse and response else None

    def _send(
        self,
        method: str,
        path: str,
        query: Mapping[str, object] | None,
        body: str | BinaryIO | None,
        headers: Mapping[str, str] | None = None,
    ) -> http.client.HTTPResponse:
        self._check_engine()
        response = self._exchange(method, self._target(path, query), body, headers)
        if response.status >= 400:
            raise ApiError(response.status, reason_of(self._do(response.read)))
        return response

    def _target(self, path: str, query: Mapping[str, object] | None) -> str:
        parameters = urlencode({key: shown_parameter(value) for key, value in (query or {}).items()})
        return f"/{self._version}{path}" + (f"?{parameters}" if parameters else "")

    def _check_engine(self) -> None:
        """Raise FailedPrecondition if another engine listens on the socket."""
        if self._is_checked:
            return
        server = self._exchange("GET", "/_ping").getheader("Server", "")
        if name := _OTHER_ENGINES.get(server.partition("/")[0]):
            raise FailedPrecondition(
                f"{self.host} is the socket of {name}, not of the pyswarm daemon, which listens on "
                f"unix://{DEFAULT_SOCKET} by default: correct --host or {HOST_VARIABLE}"
            )
        self._is_checked = True

    def _exchange(
        self,
        method: str,
        target: str,
        body: str | BinaryIO | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> http.client.HTTPResponse:
        connection = self._connect()
        advice = "" if method == "GET" else f". {MAY_BE_MADE}"
        self._do(lambda: connection.request(method, target, body, dict(headers or {})), advice)
        return self._do(connection.getresponse, advice)

    def _connect(self) -> "_UnixConnection":
        connection = _UnixConnection(self.socket_path)
        try:
            connection.connect()
        except (FileNotFoundError, ConnectionRefusedError):
            raise CannotConnect(
                f"Cannot connect to the pyswarm daemon at {self.host}. Is the pyswarm daemon running?\n"
                f"{_how_to_start(self.socket_path)}"
            ) from None
        except PermissionError:
            raise FailedPrecondition(
                f"permission denied on {self.host}: run this as root, or as a member of the socket's group"
            ) from None
        except OSError as error:
            raise FailedPrecondition(f"cannot use host {self.host!r}: {error.strerror or error}") from None
        return connection

    def _parsed(self, response: bytes) -> Json:
        try:
            return json.loads(response, parse_float=_number)
        except ValueError:
            raise Unavailable(
                f"the answer from {self.host} is not JSON: check that the pyswarm daemon listens there"
            ) from None

    def _do(self, step: Callable[[], T], advice: str = "") -> T:
        """If the connection breaks, raise Unavailable with `advice`."""
        try:
            return step()
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(f"lost the connection to the daemon at {self.host}: {error!r}{advice}") from None


def path_to(collection: str, reference: str) -> str:
    """Return a path such as `/services/web`. Raises InvalidArgument if `reference` is empty, `.` or `..`."""
    if reference in ("", ".", ".."):
        raise InvalidArgument(f"{reference!r} is not a name or ID")
    return f"{collection}/{quote(reference, safe='')}"


def _how_to_start(socket_path: str) -> str:
    if socket_path == DEFAULT_SOCKET:
        return "To start it, run `systemctl start pyswarm` as root, or `pyswarm daemon` if there is no systemd unit."
    return (
        f"To start it there, run `pyswarm daemon --socket {shlex.quote(socket_path)}` as root. Without --host and "
        f"{HOST_VARIABLE}, `pyswarm` connects to {DEFAULT_SOCKET}."
    )


class Duplex:
    """A request and its response, which carry data in both directions at the same time. Both are chunked.

    One thread may send while another receives. All methods raise OSError or HTTPException if the connection breaks.
    """

    def __init__(self, sock: socket.socket, response: http.client.HTTPResponse) -> None:
        self._sock = sock
        self._response = response

    def send(self, data: bytes) -> None:
        self._sock.sendall(b"%x\r\n%b\r\n" % (len(data), data))

    def end(self) -> None:
        """Tell the other side that no more data follows."""
        self._sock.sendall(b"0\r\n\r\n")

    def receive(self, size: int) -> bytes:
        """Return at most `size` bytes; none at the end of the response."""
        return self._response.read1(size)

    def abort(self) -> None:
        """Break the connection. Calls in other threads end with an error."""
        with suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._response.close()
        self._sock.close()


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost")
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | getattr(socket, "SOCK_CLOEXEC", 0))
        self.sock.connect(self._path)


def shown_parameter(value: object) -> str:
    """Return `value` as the API expects it in a query."""
    if isinstance(value, bool):
        return "1" if value else "0"
    return value if isinstance(value, str) else json.dumps(value)


def _number(text: str) -> float:
    """Return a whole number as an int, because Docker's command prints `2.0` as `2`."""
    value = float(text)
    return int(value) if value.is_integer() else value


def reason_of(body: bytes) -> str:
    """Return the message in the body of an error response."""
    try:
        return str(json.loads(body)["message"])
    except (ValueError, KeyError, TypeError):
        return body.decode(errors="replace").strip() or "the daemon gave no reason"
