"""Checks whether a task accepts clients: reads its sockets, and sends a request to the ports of its routes.

The label `pyswarm.ready` (`core/settings/ready.py`) makes `ContainerController.start` wait for this check, so the task
stays `starting`, and nothing else needs to know the check. The agent reports each result in `TaskStatus.readiness`.
What it must know of the service's other tasks is in `Task.peers`, which the allocator writes. The client's defaults
(`pyswarm/client/deployment/safe_defaults.py`) are outside the task's spec, so they replace no task.
"""

import asyncio
import re
import socket
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus

from core.errors import FailedPrecondition
from core.known_software import EARLY_PORTS
from core.model import Peers, Protocol, PublishMode, Readiness, ReadyState, Task
from core.model.routes import Route
from core.settings import ready
from core.settings.ready import MAX_OPEN_PORTS
from core.settings.routes import H2C, HTTPS, OFF, task_path
from core.settings.service import settings_of
from worker.listeners import listeners_of
from worker.network.namespace import call_inside

WATCH_TIME = 600.0
"""A port that a running task opens later than this (s) is not reported, so that later tasks do not wait for it."""
_FIRST_PAUSE, _LONGEST_PAUSE, _LONGEST_WATCH_PAUSE = 0.05, 1.0, 10.0
_FIRST_REPORT, _LONGEST_REPORT_PAUSE = 1.0, 15.0
"""Seconds. Each report is an entry of the Raft log, so a quick start has none, and a changing reason has few."""
_RESPONSE_TIMEOUT, _PEER_TIMEOUT = 60.0, 5.0
_OTHER_PORT_TIME = 10.0
"""If no port is named, a task that listens only on other ports than the running one is ready after this time (s)."""
_LOST = (HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
"""A check that has succeeded must not get these. Other statuses may come from a new login."""
_STATUS_LINE = re.compile(rb"HTTP/\d\.\d (\d{3})")


class ReadinessCheck:
    """The check of one task. `pid` is a process in the task's network."""

    def __init__(self, task: Task, pid: int, ports: frozenset[int], has_health_check: bool = False) -> None:
        self._task, self._pid, self._ports = task, pid, ports
        self._peers = task.peers or Peers()
        routes = sorted(settings_of(task.spec).routes, key=lambda route: (bool(route.check), -len(route.path)))
        self._routes = {route.port: route for route in routes}
        """For each port, the route with a `check`, or else the one with the shortest path."""
        published = (port.target_port for port in task.ports if port.publish_mode is PublishMode.INGRESS)
        self._through_ingress = {*self._routes, *published}
        self._awaited = (ports - EARLY_PORTS) or ports or (frozenset(self._peers.ports) - EARLY_PORTS)
        """Without routes, the task must listen on one of these."""
        # A port without a route may be unused, unless another task has opened it.
        is_used = self._routes or (self._peers.listen if ports else self._awaited)
        self._awaits_tcp = bool(is_used) and not has_health_check
        udp_ports = ready.udp_targets(task.ports)
        self._udp_ports = udp_ports if len(udp_ports) <= MAX_OPEN_PORTS else frozenset()
        """The published ones. A media server opens those of a large range only during calls."""
        self._awaited_udp = sorted(self._udp_ports.intersection(self._peers.udp_ports))
        self.latest = Readiness(port=min(self._routes or self._awaited or self._awaited_udp, default=0))
        self._other_port_since: float | None = None

    @property
    def holds_task(self) -> bool:
        """Whether the task must wait."""
        return self._awaits_tcp or bool(self._awaited_udp)

    async def until_ready(self, report: Callable[[Readiness], None]) -> None:
        """Return when the task is ready. Meanwhile, call `report` when the reason has changed."""
        begin, reporting = time.monotonic(), asyncio.create_task(self._keep_reporting(report))
        try:
            while missing := await self._closed_udp_port():
                self.latest = missing
                await asyncio.sleep(_pause(time.monotonic() - begin, _LONGEST_PAUSE))
            while (found := await self._check()).state is not ReadyState.READY and self._awaits_tcp:
                self.latest = found
                await asyncio.sleep(_pause(time.monotonic() - begin, _LONGEST_PAUSE))
            self.latest = found
        finally:
            reporting.cancel()

    async def watch(self, known: Readiness, age: float, report: Callable[[Readiness], None]) -> None:
        """Report what a running task shows beyond `known`. `age` is the time (s) since the task's start."""
        self.latest = known
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch_tcp(age, report))
            group.create_task(self._watch_udp(age, report))

    async def of_sockets(self, port: int = 0) -> Readiness:
        """Return the readiness of `port`, or of any of the label's ports, without a connection."""
        sockets = await asyncio.to_thread(listeners_of, self._pid) or ()
        found = ready.of_sockets(self._task, sockets, [port] if port else self._awaited, self._through_ingress)
        udp_ports = [port for port, state in (await self._udp_states()).items() if state.state is ReadyState.READY]
        return replace(found, udp_ports=tuple(udp_ports))

    async def _udp_states(self) -> dict[int, Readiness]:
        """Return the readiness of each published UDP port."""
        if not self._udp_ports:
            return {}
        sockets = await asyncio.to_thread(listeners_of, self._pid, Protocol.UDP) or ()
        ports = sorted(self._udp_ports)
        return {port: ready.of_sockets(self._task, sockets, [port], self._through_ingress) for port in ports}

    async def _closed_udp_port(self) -> Readiness | None:
        """Return the state of a UDP port that another task had opened, and this one has not."""
        states = await self._udp_states()
        closed = (states[port] for port in self._awaited_udp if states[port].state is not ReadyState.READY)
        return next((replace(state, open_ports=(), is_udp=True) for state in closed), None)

    async def _watch_tcp(self, age: float, report: Callable[[Readiness], None]) -> None:
        if not self._is_settled(self.latest) and (found := await self._first(self._is_settled, age)):
            self._update(replace(found, udp_ports=self.latest.udp_ports or found.udp_ports), report)

    async def _watch_udp(self, age: float, report: Callable[[Readiness], None]) -> None:
        if not self._udp_ports or self.latest.udp_ports:
            return
        if found := await self._first(lambda found: bool(found.udp_ports), age):
            self._update(replace(self.latest, udp_ports=found.udp_ports), report)

    def _is_settled(self, found: Readiness) -> bool:
        """Return whether the task has opened one of the ports, or any port if none is named."""
        return found.state is ReadyState.READY or (not self._ports and not EARLY_PORTS.issuperset(found.open_ports))

    async def _first(self, is_wanted: Callable[[Readiness], bool], age: float) -> Readiness | None:
        """Return the first wanted state of the sockets; None if the task reaches the age `WATCH_TIME` before."""
        begin = time.monotonic() - age
        while (age := time.monotonic() - begin) < WATCH_TIME:
            if is_wanted(found := await self.of_sockets()):
                return found
            await asyncio.sleep(_pause(age, _LONGEST_WATCH_PAUSE))
        return None

    def _update(self, found: Readiness, report: Callable[[Readiness], None]) -> None:
        if found != self.latest:
            self.latest = found
            report(found)

    async def _keep_reporting(self, report: Callable[[Readiness], None]) -> None:
        reported, pause = None, _FIRST_REPORT
        while True:
            await asyncio.sleep(pause)
            if self.latest != reported:
                report(reported := self.latest)
                pause = min(pause * 1.5, _LONGEST_REPORT_PAUSE)

    async def _check(self) -> Readiness:
        if not self._awaits_tcp:
            return await self.of_sockets()
        if not self._routes:
            found = await self.of_sockets()
            return found if found.state is ReadyState.READY else self._with_moved_port(found)
        for route in self._routes.values():
            if (found := await self._check_route(route)).state is not ReadyState.READY:
                break
        return found

    def _with_moved_port(self, found: Readiness) -> Readiness:
        """Return READY for a task without named ports that has listened on another port for a while."""
        if self._ports or EARLY_PORTS.issuperset(found.open_ports):
            return found
        self._other_port_since = self._other_port_since or time.monotonic()
        if time.monotonic() < self._other_port_since + _OTHER_PORT_TIME:
            return found
        return replace(found, state=ReadyState.READY, port=found.open_ports[0], address="")

    async def _check_route(self, route: Route) -> Readiness:
        found = await self.of_sockets(route.port)
        if found.state is not ReadyState.READY or route.protocol == H2C:
            return found
        return await self._check_response(route, found)

    async def _check_response(self, route: Route, found: Readiness) -> Readiness:
        """Return `found` if the task responds well to a request for the route, or else the reason."""
        silent = replace(found, state=ReadyState.NO_RESPONSE)
        if self.latest.state is not ReadyState.SERVER_ERROR:
            self.latest = silent  # a server that loads its application holds the request
        address = ready.ingress_address(self._task) or "127.0.0.1"
        status = await self._status(address, route, _RESPONSE_TIMEOUT)
        if status is None:
            return silent
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            has_failed = not await self._is_error_usual(route)
        else:
            has_failed = bool(route.check) and status in _LOST and await self._does_peer_succeed(route)
        return replace(found, state=ReadyState.SERVER_ERROR, http_status=status) if has_failed else found

    async def _does_peer_succeed(self, route: Route) -> bool:
        status = await self._peer_status(route)
        return status is not None and status < HTTPStatus.MULTIPLE_CHOICES

    async def _peer_status(self, route: Route) -> int | None:
        return await self._status(self._peers.address, route, _PEER_TIMEOUT) if self._peers.address else None

    async def _is_error_usual(self, route: Route) -> bool:
        """Return whether an older task responds with a server error too, or if none responds to a restart."""
        status = await self._peer_status(route)
        return self._peers.has_run if status is None else status >= HTTPStatus.INTERNAL_SERVER_ERROR

    async def _status(self, address: str, route: Route, timeout: float) -> int | None:
        """Return the status of the response to a request for the route, or None if there is no response."""
        with suppress(OSError, FailedPrecondition):
            async with asyncio.timeout(timeout):
                status = await self._request("HEAD", address, route)
                return await self._request("GET", address, route) if status == HTTPStatus.NOT_IMPLEMENTED else status
        return None

    async def _request(self, method: str, address: str, route: Route) -> int | None:
        host = route.host.replace("*", "www")
        reader, writer = await self._connect(address, route, host)
        try:
            writer.write(_http_request(method, route, host))
            return await _read_status(reader)
        finally:
            writer.close()

    async def _connect(
        self, address: str, route: Route, host: str
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to the route's port from inside the task's network namespace."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with await asyncio.to_thread(call_inside, self._pid, lambda: socket.socket(family)) as sock:
            sock.setblocking(False)
            await asyncio.get_running_loop().sock_connect(sock, (address, route.port))
            if route.protocol == HTTPS:
                context = _without_verification()
                return await asyncio.open_connection(sock=sock.dup(), ssl=context, server_hostname=host)
            return await asyncio.open_connection(sock=sock.dup())


def _http_request(method: str, route: Route, host: str) -> bytes:
    scheme = "http" if route.tls == OFF else "https"
    prefix = f"X-Forwarded-Prefix: {route.path}\r\n" if route.strip else ""
    return (
        f"{method} {task_path(route, route.check or route.path)} HTTP/1.1\r\n"
        f"Host: {host}\r\n"
        "User-Agent: pyswarm-ready\r\n"
        "Accept: */*\r\n"
        # Without the router's header, many applications would only redirect to HTTPS.
        f"X-Forwarded-Proto: {scheme}\r\n"
        f"{prefix}"
        "Connection: close\r\n"
        "\r\n"
    ).encode()


async def _read_status(reader: asyncio.StreamReader) -> int | None:
    """Return the status of a response, or None if the connection ends early or does not carry HTTP."""
    try:
        start = await reader.readexactly(len("HTTP/1.1 200"))
    except asyncio.IncompleteReadError:
        return None
    match = _STATUS_LINE.match(start)
    return int(match[1]) if match else None


def _pause(age: float, longest: float) -> float:
    """Return the seconds until the next check, which grow with the task's age."""
    return min(max(_FIRST_PAUSE, age / 20), longest)


def _without_verification() -> ssl.SSLContext:
    """Return a context that accepts any certificate, as the router does for tasks."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
