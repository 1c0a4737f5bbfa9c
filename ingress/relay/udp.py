"""A published UDP port, and the flow of each client to a backend (a running task)."""

import socket
import struct
from collections import OrderedDict
from collections.abc import Sequence
from typing import Any, NamedTuple

from core.clock import SECOND
from core.host_addresses import ANY_IPV4, ANY_IPV6
from ingress.io.loop import READ, Timer
from ingress.io.sockets import bind_early
from ingress.plan import Local, Route
from ingress.relay.balance import Balancer, Choice
from ingress.relay.datagrams import MAX_DATAGRAM, MAX_READS, DatagramLeg, Datagrams, Sender
from ingress.relay.leg import Ended, Leg, join
from ingress.relay.service import ANSWER_LIMIT, Resources
from ingress.relay.stream import Stream

IDLE_LIMIT = 60 * SECOND
"""A flow ends after this time (ns) without datagrams."""
MAX_FLOWS = 4096
"""The maximum number of flows of one port. Each further flow replaces the flow that was idle for longest."""
MAX_WAITING = 16
"""The maximum number of a client's datagrams that wait until a backend is connected."""

_IP_PKTINFO = 8
"""The option's number on Linux. Python's socket module does not have it in all versions."""
_IPV4_INFO = struct.Struct("I4s4s")
_IPV6_INFO = struct.Struct("16sI")


class Client(NamedTuple):
    """A client, and the address of this node to which the client sends."""

    address: Any
    """The client's socket address."""
    own: bytes
    """The source address for answers; empty if the port has only one address."""


class Flow:
    """The datagrams between one client and one backend. Acts as the client's side (leg) of a relayed connection."""

    __slots__ = (
        "_answered",
        "_choice",
        "_client",
        "_datagrams",
        "_ended",
        "_port",
        "_sender",
        "_stream",
        "_timer",
        "_tried",
        "_waiting",
        "on_ended",
        "other",
        "used_at",
    )

    def __init__(self, port: UdpPort, client: Client) -> None:
        self._port = port
        self._client = client
        self._tried: list[Choice] = []
        self._choice: Choice | None = None
        self._stream: Stream | None = None
        self._timer: Timer | None = None
        self._waiting: list[bytes] = []
        self._sender = Sender()
        self._datagrams = Datagrams()
        self._answered = False
        self._ended = False
        self.used_at = 0
        """The time of the last datagram."""
        self.other: Leg | None = None
        self.on_ended: Ended | None = None

    @property
    def backend(self) -> Route | None:
        return self._choice.backend if self._choice is not None else None

    def connect(self) -> None:
        """Connect to the next backend that was not tried yet. End the flow if there is none."""
        port = self._port
        while (choice := port.balancer.pick(self._tried, port.resources.loop.now)) is not None:
            self._tried.append(choice)
            self._choice = choice
            if self._reach(choice.backend):
                return
            self._give_up_choice()
        self.close()

    def forward(self, datagram: bytes) -> None:
        """Send a datagram of the client to the backend. Drop the datagram if too many datagrams wait."""
        if self.other is not None:
            sent = self._sender.send(self.other, datagram)
        else:
            sent = not self._ended and len(self._waiting) < MAX_WAITING
            if sent:
                self._waiting.append(datagram)
        if not sent:
            self._port.resources.counters.dropped += 1

    def close(self) -> None:
        """End the flow. The client's next datagram begins a new flow."""
        if self._ended:
            return
        self._ended = True
        self._waiting.clear()
        if self._timer is not None:
            self._timer.cancel()
        if self._choice is not None:
            self._port.balancer.reached(self._choice)
            self._port.balancer.release(self._choice)
            self._choice = None
        backend, self.other = self.other or self._stream, None
        if backend is not None:
            backend.abort()
        self._port.forget(self._client)

    # Called by the backend's leg

    def start(self) -> None:
        """Do nothing, because the port's socket passes datagrams to the flow."""

    def write(self, data: memoryview) -> int:
        for datagram in self._datagrams.feed(data):
            self._answered = True
            self._port.respond(self._client, datagram)
        return len(data)

    def on_forwarded(self, count: int) -> None:
        self._sender.on_forwarded(count)

    def finish(self) -> None:
        self.close()

    def abort(self) -> None:
        """End the flow, because the backend has failed."""
        if not self._answered:
            self._give_up_choice()
        self.close()

    def _reach(self, backend: Route) -> bool:
        resources = self._port.resources
        if isinstance(backend, Local):
            try:
                leg = DatagramLeg(resources.loop, backend.address, backend.port)
            except OSError:
                return False
            self._join(leg)
            return True
        peer = (backend.node_id, backend.address)
        self._stream = resources.peers.open(peer, backend.task_id, backend.port, self._on_response)
        if self._stream is None:
            return False
        self._timer = resources.loop.call_later(ANSWER_LIMIT, self._timed_out)
        return True

    def _on_response(self, connected: bool) -> None:
        assert self._timer is not None
        self._timer.cancel()
        stream, self._stream = self._stream, None
        if connected and stream is not None:
            self._join(stream)
        else:
            self._give_up_choice()
            self.connect()

    def _timed_out(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.abort()
        self._give_up_choice()
        self.connect()

    def _join(self, backend: Leg) -> None:
        join(self, backend)
        waiting, self._waiting = self._waiting, []
        for datagram in waiting:
            self.forward(datagram)

    def _give_up_choice(self) -> None:
        """Make new flows avoid the backend for a while."""
        if self._choice is not None:
            self._port.resources.counters.retried += 1
            self._port.balancer.failed(self._choice, self._port.resources.loop.now)
            self._choice = None


class UdpPort:
    """The socket of a published UDP port, its backends and its flows."""

    def __init__(self, resources: Resources) -> None:
        self.resources = resources
        self.balancer = Balancer()
        self._sock: socket.socket | None = None
        self._flows: OrderedDict[Client, Flow] = OrderedDict()
        """The flows in the order of their last datagrams."""
        self._timer: Timer | None = None

    @property
    def bound(self) -> bool:
        return self._sock is not None

    def bind(self, address: str, port: int) -> None:
        """Receive datagrams on the port. Raises OSError if the port is in use."""
        if self._sock is None:
            self._sock = _bound_socket(address, port)
            self.resources.loop.watch(self._sock, READ, self)

    def replace(self, backends: Sequence[Route]) -> None:
        """Use `backends` for new flows, and end the flows to all other backends."""
        self.balancer.replace(backends)
        remaining = frozenset(backends)
        for flow in tuple(self._flows.values()):
            if flow.backend not in remaining:
                flow.close()

    def close(self) -> None:
        """Release the port and end its flows."""
        self.replace(())
        if self._sock is not None:
            self.resources.loop.unwatch(self._sock)
            self._sock.close()
            self._sock = None

    def ready(self, events: int) -> None:
        for _ in range(MAX_READS):
            if self._sock is None:
                return
            try:
                datagram, ancillary, _, address = self._sock.recvmsg(MAX_DATAGRAM, 64)
            except OSError:  # no more datagrams, or no memory
                return
            self._forward(Client(address, _own_address(ancillary)), datagram)

    def abort(self) -> None:
        """Do nothing after an exception in `ready`, because the exception concerns only one datagram."""

    def respond(self, client: Client, datagram: bytes) -> None:
        """Send a backend's datagram to the client, from the address and port to which the client sends."""
        if self._sock is None or client not in self._flows:
            return
        self._touch(client, self._flows[client])
        try:
            self._sock.sendmsg([datagram], _from_address(client.own), 0, client.address)
        except OSError:  # the socket's buffer is full, or there is no route to the client
            self.resources.counters.dropped += 1

    def forget(self, client: Client) -> None:
        """Remove an ended flow."""
        if self._flows.pop(client, None) is not None:
            self.resources.capacity.give_back()

    def _forward(self, client: Client, datagram: bytes) -> None:
        flow = self._flows.get(client) or self._new_flow(client)
        if flow is None:
            self.resources.counters.dropped += 1
            return
        self._touch(client, flow)
        flow.forward(datagram)

    def _new_flow(self, client: Client) -> Flow | None:
        """Create a flow between the client and a backend. Return None if no backend or no capacity is available."""
        if not len(self.balancer):
            return None
        if self._flows and (len(self._flows) >= MAX_FLOWS or self.resources.capacity.full):
            next(iter(self._flows.values())).close()
        if self.resources.capacity.full:
            return None
        self.resources.capacity.take()
        self.resources.counters.flows += 1
        flow = self._flows[client] = Flow(self, client)
        flow.connect()
        return self._flows.get(client)

    def _touch(self, client: Client, flow: Flow) -> None:
        flow.used_at = self.resources.loop.now
        self._flows.move_to_end(client)
        if self._timer is None:
            self._timer = self.resources.loop.call_later(IDLE_LIMIT, self._end_idle)

    def _end_idle(self) -> None:
        self._timer = None
        now = self.resources.loop.now
        while self._flows:
            flow = next(iter(self._flows.values()))
            left = flow.used_at + IDLE_LIMIT - now
            if left > 0:
                self._timer = self.resources.loop.call_later(left, self._end_idle)
                return
            flow.close()


def _bound_socket(address: str, port: int) -> socket.socket:
    """Return a socket for the port, on all addresses if `address` is empty. This node need not have the address."""
    is_dual_stack = not address and socket.has_dualstack_ipv6()
    address = address or (ANY_IPV6 if is_dual_stack else ANY_IPV4)
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    # SO_REUSEADDR is not set, because it would let two programs bind the same UDP port.
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        bind_early(sock)
        if address == ANY_IPV6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not is_dual_stack)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        elif address == ANY_IPV4:
            sock.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        sock.bind((address, port))
    except OSError:
        sock.close()
        raise
    return sock


def _own_address(ancillary: Sequence[tuple[int, int, bytes]]) -> bytes:
    """Return this node's address to which a datagram was sent; empty if the kernel does not report it."""
    for level, kind, data in ancillary:
        if (level, kind) == (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO):
            return bytes(_IPV6_INFO.unpack(data)[0])
        if (level, kind) == (socket.IPPROTO_IP, _IP_PKTINFO):
            return bytes(_IPV4_INFO.unpack(data)[1])
    return b""


def _from_address(own: bytes) -> list[tuple[int, int, bytes]]:
    """Return the ancillary data that makes `own` the source address of a datagram."""
    if not own:
        return []
    if len(own) == 4:
        return [(socket.IPPROTO_IP, _IP_PKTINFO, _IPV4_INFO.pack(0, own, bytes(4)))]
    return [(socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, _IPV6_INFO.pack(own, 0))]
