"""An HTTP client for the daemon's socket, also through a tunnel. It uses only the standard library, to start fast."""

import http.client
import json
import math
import os
import socket
import zlib
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from email.utils import parsedate_to_datetime
from io import BufferedReader, BytesIO
from typing import BinaryIO, Literal, Protocol, cast, overload, runtime_checkable
from urllib.parse import quote

from core.errors import FailedPrecondition, InvalidArgument, PyswarmError, Unavailable
from pyswarm.client.errors import ApiError, CannotConnect, ConnectionLost
from pyswarm.client.failover import Effect, Failover, Outcome
from pyswarm.client.reads import ApiPath as ApiPath
from pyswarm.client.reads import Headers, Query, Read, batch_of, target_of
from pyswarm.client.remembered import Key, Remembered, Response, response_of
from pyswarm.client.retry import RESTART_TIMEOUT, is_temporary
from pyswarm.client.socket_advice import how_to_join_group, how_to_start
from pyswarm.client.ssh.address import SCHEME, SshAddress, parse_address
from pyswarm.client.time_limit import SILENCE, TimeLimit
from pyswarm.client.two_way import Duplex, RawStream
from pyswarm.client.unix_http import ResponseCut, UnixConnection, responds
from pyswarm.common import api
from pyswarm.common.batch import BATCH_PATH, DEFLATE, MOST_READS, REGISTRY_AUTH
from pyswarm.common.greeting import Greeting, greeting_in
from pyswarm.common.socket_path import DEFAULT_SOCKET, HOST_VARIABLE, TOKEN_VARIABLE
lazy from pyswarm.client.gateway.tunnel import GatewayTunnel
lazy from pyswarm.client.ssh.tunnel import Tunnel

API_VERSION = "v1.44"
_CHUNK = 65536
_PING_TIMEOUT = 2.0
_OTHER_ENGINES = {"Docker": "Docker Engine", "Libpod": "Podman"}
"""Engines that may listen on the socket instead of pyswarm. The keys are their names in the header `Server`."""
COMPRESSED = {"Content-Encoding": DEFLATE, "Accept-Encoding": DEFLATE}
"""With these headers, the client compresses a JSON body. Only some routes accept that."""
Body = str | bytes | BinaryIO | Iterable[bytes] | None
Parts = Generator[bytes]


_BATCH = ApiPath[list[api.BatchedResponse | None]](BATCH_PATH)


@runtime_checkable
class _TunnelWithRights(Protocol):
    def new_loss(self) -> str: ...


class Client:
    """`host` is a `unix://` or `ssh://` address, or a tunnel. Paths do not contain the API version.

    A response has the shape that its `ApiPath` states, or that of Docker's common paths. Any other is an `object`.

    A remote client logs in at its first call, and stays logged in until `close`. With `may_prompt`, ssh may then ask
    for a password. `timeout` limits each operation on a local socket, in seconds.

    Raises CannotConnect if no daemon listens, FailedPrecondition if the socket cannot be used or the daemon has an
    earlier version, and ApiError for an error status. Raises Unavailable for a broken connection or a response that is
    not JSON, and TimedOut at the end of `limit`. pyswarm.client.failover says when a request is repeated.
    """

    def __init__(
        self,
        host: str | Tunnel | GatewayTunnel,
        version: str = API_VERSION,
        *,
        may_prompt: bool = True,
        timeout: float | None = None,
    ) -> None:
        if isinstance(host, str) and host.startswith(SCHEME):
            host = Tunnel([parse_address(host)], may_prompt)
        self._host = host
        self._tunnel = None if isinstance(host, str) else host
        self._version = version
        self._timeout = timeout
        self._is_checked = False
        self._accepts_older_daemon = False
        self.limit = self._tunnel.limit if self._tunnel else TimeLimit()
        self._failover = Failover(self._tunnel, self.limit)
        self._remembered = Remembered()

    def accept_older_daemon(self) -> None:
        """Do not refuse a daemon of an earlier version. Only what an upgrade needs may call this.

        Such a daemon lacks newer paths and keys, and ignores newer fields of requests.
        """
        self._accepts_older_daemon = True

    def wait_through_outages(self, warn: Callable[[str], None], seconds: float = RESTART_TIMEOUT) -> None:
        """Repeat requests from now on while the daemon restarts or has no leader, and limit outages to `seconds`."""
        self._failover.warn = warn
        self.limit.seconds = seconds

    @property
    def interruptions(self) -> int:
        """A number that grows with each lost connection, and each change of the manager."""
        return self._failover.lost_connections + (self._tunnel.switches if self._tunnel else 0)

    @property
    def interrupted_change(self) -> Outcome | None:
        return self._failover.interrupted_change

    @property
    def host(self) -> str:
        """The daemon's address, as the flag --host takes it."""
        return self._host if isinstance(self._host, str) else str(self._host.address)

    @property
    def is_remote(self) -> bool:
        """Whether the daemon is reached through a tunnel, so that paths of this machine mean nothing to it."""
        return self._tunnel is not None

    @property
    def remote_addresses(self) -> list[SshAddress]:
        """The SSH hosts of which the client uses one. The list is empty for a local daemon and for a gateway."""
        return list(self._tunnel.addresses) if self._tunnel else []

    @property
    def gateway(self) -> api.Login | None:
        """The user and its roles, if the client uses a gateway. It logs in for them."""
        return self._tunnel.login if self._tunnel else None

    @property
    def is_admin(self) -> bool:
        return self.gateway is None or self.gateway["Admin"]

    @property
    def socket_path(self) -> str:
        """The path of a socket on this machine that leads to the daemon. A remote client logs in for it."""
        if self._tunnel is not None:
            return self._tunnel.open()
        scheme, separator, path = self.host.partition("://")
        if scheme == "https":  # the address may contain a token
            raise FailedPrecondition(f"to use a gateway, run `pyswarm login`, or put a link into {TOKEN_VARIABLE}")
        if scheme != "unix" or not separator or not path.startswith("/"):
            raise FailedPrecondition(
                f"cannot use host {self.host!r}: write it like unix://{DEFAULT_SOCKET} or ssh://root@192.0.2.1"
            )
        return path

    def close(self) -> None:
        if self._tunnel is not None:
            self._tunnel.close()

    def why_closed(self) -> str:
        """Return a sentence if the gateway has closed connections because the user has lost a right; else nothing."""
        loss = self._tunnel.new_loss() if isinstance(self._tunnel, _TunnelWithRights) else ""
        return loss and f"The gateway has closed your connections, because {loss}."

    @contextmanager
    def explaining_cuts(self) -> Iterator[None]:
        """Add `why_closed` to the error Unavailable, which the block raises if its stream is cut."""
        try:
            yield
        except Unavailable as error:
            if reason := self.why_closed():
                raise ConnectionLost(f"{error.message}\n{reason}") from None
            raise

    def is_up(self) -> bool:
        try:
            self.get("/_ping", parse=False)
        except CannotConnect:
            return False
        return True

    def daemon_time(self) -> float:
        """Return the time on the daemon's clock, in whole seconds since 1970."""
        return parsedate_to_datetime(self.header("/_ping", {}, "Date")).timestamp()

    def remembering(self) -> AbstractContextManager[None]:
        """Return a block in which a repeated GET request gets the first response again. Do not poll in it.

        The client forgets all responses when it sends a change, and when the daemon is unavailable.
        """
        return self._remembered.keeping()

    def forget_responses(self) -> None:
        self._remembered.forget()

    def prefetch(self, reads: Iterable[Read[object]], guard: Read[object] | None = None) -> None:
        """Send the reads in one request, and remember their responses and errors for the calls that follow.

        It only saves round trips: a call without such a response sends its own request. This happens outside
        `remembering`, and if the batch fails. If the daemon refuses the read `guard`, it leaves out the others, so that
        the audit trail gets only one line.
        """
        if not self._remembered.is_on:
            return
        self._check_engine()
        wanted = {self._key_of(read): read for read in ([guard, *reads] if guard else reads)}
        keys = [key for key in wanted if self._remembered.find(key) is None][:MOST_READS]
        if len(keys) < 2:
            return
        missing = [wanted[key] for key in keys]
        batch = batch_of(missing, f"/{self._version}", is_guarded=missing[0] is guard)
        with suppress(PyswarmError):
            responses = self.post(_BATCH, batch, headers=COMPRESSED, effect=Effect.READ)
            for key, item in zip(keys, responses, strict=True):
                if item is not None:
                    self._remembered.add(key, response_of(item["Status"], item["Headers"], item["Body"].encode()))

    def _key_of(self, read: Read[object]) -> Key:
        return _key(self._target(read.path, read.query), *_encoded(read.body, read.headers))

    def ask[T](self, read: Read[T]) -> T:
        """Return the response to a read."""
        method = "GET" if read.body is None else "POST"
        return cast(T, self._call(method, read.path, read.query, read.body, True, read.headers, Effect.READ))

    @overload
    def get(self, path: Literal["/info"]) -> api.Info: ...
    @overload
    def get(self, path: Literal["/swarm"]) -> api.Swarm: ...
    @overload
    def get(self, path: Literal["/services"], query: Query = None) -> list[api.Service]: ...
    @overload
    def get(self, path: Literal["/tasks"], query: Query = None) -> list[api.Task]: ...
    @overload
    def get(self, path: Literal["/nodes"], query: Query = None) -> list[api.Node]: ...
    @overload
    def get(self, path: Literal["/networks"], query: Query = None) -> list[api.Network]: ...
    @overload
    def get[T](self, path: ApiPath[T], query: Query = None, *, headers: Headers = None) -> T: ...
    @overload
    def get(self, path: str, query: Query = None, parse: bool = True, headers: Headers = None) -> object: ...
    def get(self, path: str, query: Query = None, parse: bool = True, headers: Headers = None) -> object:
        return self._call("GET", path, query, None, parse, headers, Effect.READ)

    def header(self, path: str, query: Mapping[str, object], name: str) -> str:
        """Return a header of the response to a HEAD request; empty if it is missing, as after an error."""
        self._check_engine()
        response, _ = self._failover.run(lambda: self._fetch("HEAD", self._target(path, query)), Effect.READ)
        return response.getheader(name, "")

    @overload
    def post[T](
        self,
        path: ApiPath[T],
        body: object = None,
        query: Query = None,
        headers: Headers = None,
        *,
        effect: Effect = ...,
    ) -> T: ...
    @overload
    def post(
        self, path: str, body: object = None, query: Query = None, headers: Headers = None, *, effect: Effect = ...
    ) -> object: ...
    def post(
        self,
        path: str,
        body: object = None,
        query: Query = None,
        headers: Headers = None,
        *,
        effect: Effect = Effect.CHANGE,
    ) -> object:
        return self._call("POST", path, query, body, True, headers, effect)

    def delete(self, path: str, query: Query = None, *, effect: Effect = Effect.CHANGE) -> object:
        return self._call("DELETE", path, query, None, True, None, effect)

    def put(self, path: str, chunks: Iterable[bytes], headers: Mapping[str, str], query: Query = None) -> None:
        """Send `chunks` as the body of a PUT request."""
        with self.explaining_cuts():
            self._read("PUT", path, query, chunks, headers, Effect.UPLOAD)

    def upload(self, path: str, file: BinaryIO, query: Mapping[str, object], headers: Mapping[str, str]) -> object:
        return self._parsed(self._read("POST", path, query, file, headers, Effect.UPLOAD))

    def stream(self, path: str, query: Query = None, headers: Headers = None, body: object = None) -> Iterator[bytes]:
        """Yield the response in parts. The request is a GET, or a POST if it has a `body`."""
        yield from self.open_stream(path, query, headers, body)

    def open_stream(self, path: str, query: Query = None, headers: Headers = None, body: object = None) -> Parts:
        """Like `stream`, but make the request at once. Closing the result closes the connection."""
        method, effect = ("GET", Effect.READ) if body is None else ("POST", Effect.CHANGE)
        return self._parts_of(self._send(method, path, query, *_encoded(body, headers), effect))

    def _parts_of(self, response: http.client.HTTPResponse) -> Parts:
        with self.explaining_cuts(), response:
            while chunk := self._do(lambda: response.read1(_CHUNK)):
                yield chunk

    def open_duplex(self, path: str, query: Mapping[str, object]) -> Duplex:
        """Start a POST request. The caller then sends the body and receives the response at the same time."""
        self._check_engine()
        self._remembered.forget()
        connection = self._connect()
        connection.putrequest("POST", self._target(path, query))
        connection.putheader("Transfer-Encoding", "chunked")
        self._do(connection.endheaders)
        response = self._do(connection.getresponse)
        if response.status >= 400:
            raise ApiError(response.status, reason_of(self._do(response.read)), response.getheader)
        return Duplex(connection.sock, response)

    def upgrade(self, path: str, body: object, headers: Headers = None) -> RawStream:
        """Make a call that turns the connection into a raw stream."""
        headers = {"Content-Type": "application/json", "Connection": "Upgrade", "Upgrade": "tcp", **(headers or {})}
        response = self._send("POST", path, None, json.dumps(body), headers, Effect.CHANGE)
        reader, response.fp = response.fp, BufferedReader(BytesIO())  # keep `reader` open when `response` is deleted
        writer = socket.socket(fileno=os.dup(reader.fileno()))
        return RawStream(writer, reader)

    def open_raw(self) -> socket.socket:
        """Return a connection to the daemon on which the caller speaks HTTP."""
        connection: socket.socket = self._connect().sock
        return connection

    def _call(
        self,
        method: str,
        path: str,
        query: Query,
        body: object,
        parse: bool,
        headers: Headers,
        effect: Effect,
    ) -> object:
        response = self._read(method, path, query, *_encoded(body, headers), effect)
        return self._parsed(response) if parse and response else None

    def _read(self, method: str, path: str, query: Query, body: Body, headers: Headers, effect: Effect) -> bytes:
        """Make a call, and return the whole body of its response."""
        self._check_engine()  # it may choose the API version, which is part of the target
        target = self._target(path, query)
        key = _key(target, body, headers)

        def attempt() -> bytes:
            response = self._remembered.find(key) if effect is Effect.READ else None
            if response is None:
                head, data = self._fetch(method, target, _compressed(body, headers), headers)
                response = response_of(head.status, dict(head.getheaders()), data)
            self._check_status(response)
            if method == "GET":
                self._remembered.add(key, response)
            return response.body

        return self._run(attempt, effect)

    def _run[T](self, attempt: Callable[[], T], effect: Effect) -> T:
        """Return the result of `attempt`, which sends a request. Forget the responses that may be outdated then."""

        def forgetting() -> T:
            try:
                return attempt()
            except PyswarmError as error:
                if is_temporary(error) or not isinstance(error, ApiError) or error.has_unknown_outcome:
                    self._remembered.forget()
                raise
            finally:
                if effect is not Effect.READ:
                    self._remembered.forget()

        self._check_engine()
        return self._failover.run(forgetting, effect)

    def _check_status(self, response: Response) -> None:
        """Raise ApiError for an error status. Any response but a temporary error ends an outage."""
        if response.status < 400:
            self.limit.note_success()
            return
        error = ApiError(response.status, reason_of(response.body), response.header)
        if not (is_temporary(error) or error.has_unknown_outcome):
            self.limit.note_success()
        raise error

    def _fetch(
        self, method: str, target: str, body: Body = None, headers: Headers = None
    ) -> tuple[http.client.HTTPResponse, bytes]:
        connection = self._connect()
        response = self._exchange(connection, method, target, body, headers)
        data = self._do(response.read)
        # After an error, the daemon may close the connection without reading the request's body.
        if self._tunnel is not None and (response.status < 400 or body is None):
            self._tunnel.release(connection)
        else:
            connection.close()
        if response.getheader("Content-Encoding") == DEFLATE:
            data = self._do(lambda: zlib.decompress(data))
        return response, data

    def _send(
        self, method: str, path: str, query: Query, body: Body, headers: Headers, effect: Effect
    ) -> http.client.HTTPResponse:
        """Make a call, and return its response before the body is read."""

        def attempt() -> http.client.HTTPResponse:
            connection = self._connect()
            response = self._exchange(connection, method, self._target(path, query), body, headers)
            if connection.sock is not None:
                connection.sock.close()  # it stays open for the response, until that is closed
            reason = b""
            if response.status >= 400:
                with response:
                    reason = self._do(response.read)
            self._check_status(response_of(response.status, dict(response.getheaders()), reason))
            return response

        return self._run(attempt, effect)

    def _target(self, path: str, query: Query) -> str:
        return f"/{self._version}{target_of(path, query)}"

    def _check_engine(self) -> None:
        """Raise FailedPrecondition if another engine, or a daemon of an earlier version, listens on the socket."""
        if self._is_checked:
            return
        greeting = self._failover.run(self._first_greeting, Effect.READ)
        if name := _OTHER_ENGINES.get(greeting.server):
            raise FailedPrecondition(
                f"{self.host} is the socket of {name}, not of the pyswarm daemon, which listens on "
                f"unix://{DEFAULT_SOCKET} by default: correct --host or {HOST_VARIABLE}"
            )
        self._refuse_older_daemon(greeting)
        self._is_checked = True

    def _refuse_older_daemon(self, greeting: Greeting) -> None:
        if greeting.server != "pyswarm" or not greeting.is_older or self._accepts_older_daemon:
            return
        version = f"pyswarm {greeting.version}" if greeting.version else "a version of pyswarm"
        outcome = "Earlier steps of this command may have taken effect" if self._is_checked else "Nothing was changed"
        raise FailedPrecondition(
            f"the daemon at {self.host} runs {version}, which is older than this command. {outcome}. "
            "Run `pyswarm node upgrade`, or use the command of the daemon's version."
        )

    def _first_greeting(self) -> Greeting:
        """Return what the daemon says about itself. A tunnel may have learnt that at its login."""
        if self._tunnel is None:
            return self._ping()
        self._tunnel.open()
        return self._tunnel.greeting or self._ping()

    def _ping(self) -> Greeting:
        response, _ = self._fetch("GET", "/_ping")
        return greeting_in(response.headers)

    def _exchange(
        self, connection: UnixConnection, method: str, target: str, body: Body, headers: Headers
    ) -> http.client.HTTPResponse:
        def send() -> None:
            try:
                connection.request(method, target, body, dict(headers or {}))
            except BrokenPipeError, ConnectionResetError:
                # The daemon may refuse a request before it has read the body. Its response then has the reason.
                with suppress(OSError):
                    connection.sock.shutdown(socket.SHUT_WR)

        connection.on_silence(None if self.limit.seconds == math.inf else self._check_silence)
        try:
            self._do(send)
            return self._do(connection.getresponse)
        except BaseException:
            connection.close()
            raise

    def _check_silence(self, silent_since: float) -> bool:
        """Raise TimedOut at the end of the limit, unless the daemon responds to a ping, and so is only slow."""
        if self.limit.seconds_left(silent_since) > SILENCE:
            return False
        if responds(self.socket_path, _PING_TIMEOUT):
            return True
        if self.limit.seconds_left(silent_since) > 0:
            return False
        self.limit.note_failure(silent_since)
        raise self.limit.error(f"the daemon at {self.host} does not respond")

    def _connect(self) -> UnixConnection:
        if self._tunnel is not None:
            connection = self._tunnel.connect()
            if self._is_checked and (greeting := self._tunnel.greeting):
                self._refuse_older_daemon(greeting)  # the tunnel may have gone on with another manager
            return connection
        connection = UnixConnection(self.socket_path, self._timeout)
        try:
            connection.connect()
        except FileNotFoundError, ConnectionRefusedError:
            raise CannotConnect(
                f"Cannot connect to the pyswarm daemon at {self.host}. Is the pyswarm daemon running?\n"
                f"{how_to_start(self.socket_path)}"
            ) from None
        except PermissionError:
            raise FailedPrecondition(
                f"permission denied on {self.host}: run this as root, or as a member of the socket's group"
                f"{how_to_join_group(self.socket_path)}"
            ) from None
        except OSError as error:
            raise FailedPrecondition(f"cannot use host {self.host!r}: {error.strerror or error}") from None
        return connection

    def _parsed(self, response: bytes) -> object:
        try:
            return json.loads(response, parse_float=_number)
        except ValueError:
            raise Unavailable(
                f"the answer from {self.host} is not JSON: check that the pyswarm daemon listens there"
            ) from None

    def _do[T](self, step: Callable[[], T]) -> T:
        """If the connection breaks, raise ConnectionLost."""
        try:
            return step()
        except (OSError, http.client.HTTPException, zlib.error) as error:
            is_cut = isinstance(error, ResponseCut | ConnectionResetError | http.client.IncompleteRead)
            reason = "the response is incomplete" if is_cut else repr(error)
            raise ConnectionLost(f"lost the connection to the daemon at {self.host}: {reason}") from None


@overload
def path_to(collection: Literal["/services"], reference: str) -> ApiPath[api.Service]: ...
@overload
def path_to(collection: Literal["/tasks"], reference: str) -> ApiPath[api.Task]: ...
@overload
def path_to(collection: Literal["/nodes"], reference: str) -> ApiPath[api.Node]: ...
@overload
def path_to(collection: Literal["/networks"], reference: str) -> ApiPath[api.Network]: ...
@overload
def path_to[T](collection: ApiPath[list[T]], reference: str) -> ApiPath[T]: ...
@overload
def path_to(collection: str, reference: str) -> str: ...
def path_to(collection: str, reference: str) -> str:
    """Return a path such as `/services/web`. Raises InvalidArgument if `reference` is empty, `.` or `..`."""
    if reference in ("", ".", ".."):
        raise InvalidArgument(f"{reference!r} is not a name or ID")
    return ApiPath(f"{collection}/{quote(reference, safe='')}")


def files_path(noun: str) -> ApiPath[list[api.Secret]]:
    """Return `/secrets` for the noun `secret`, and `/configs` for `config`."""
    return ApiPath(f"/{noun}s")


def running_tasks_path(target: str) -> ApiPath[list[api.TaskName]]:
    """Return the path that lists the running tasks of a service, or the one task that `target` names."""
    return ApiPath(path_to("/pyswarm/port-forward", target))


def _encoded(body: object, headers: Headers) -> tuple[str | None, dict[str, str]]:
    """Return the text and the headers of a request with a JSON body, or without a body if `body` is None."""
    if body is None:
        return None, dict(headers or {})
    return json.dumps(body), {"Content-Type": "application/json", **(headers or {})}


def _compressed(body: Body, headers: Headers) -> Body:
    """Return a JSON body in the encoding that its headers state."""
    if isinstance(body, str) and (headers or {}).get("Content-Encoding") == DEFLATE:
        return zlib.compress(body.encode())
    return body


def _key(target: str, body: Body, headers: Headers) -> Key:
    return target, body, (headers or {}).get(REGISTRY_AUTH, "")


def _number(text: str) -> float:
    """Return a whole number as an int, because Docker's command prints `2.0` as `2`."""
    value = float(text)
    return int(value) if value.is_integer() else value


def reason_of(body: bytes) -> str:
    """Return the message in the body of an error response."""
    try:
        return str(json.loads(body)["message"])
    except ValueError, KeyError, TypeError:
        return body.decode(errors="replace").strip() or "the daemon gave no reason"
