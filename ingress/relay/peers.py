"""Connections to the relays of other nodes. They are opened when first needed, and then kept."""

import socket
import ssl
from collections.abc import Callable, Collection
from random import Random

from core.backoff import Backoff
from core.clock import SECOND
from core.model.node_addresses import overlay_address
from core.transport.bulk import HEAD_START
from ingress.io.loop import Loop
from ingress.io.sockets import Dial, tune_for_relays
from ingress.relay.flow_control import Budget
from ingress.relay.mux import BUSY, Mux
from ingress.relay.stream import OnOpened, Stream
from ingress.relay.tls import Peer, SecureSocket, Tls

MAX_CONNECTIONS = 4
"""The maximum number of connections to one relay. New streams prefer connections without a bulk transfer."""

CONNECTING = float("inf")
"""The load of a connection during its handshake. It is infinite, because complete connections are preferred."""

PeerKey = tuple[str, str]
"""Node ID and address."""


class Peers:
    """The connections to all other relays."""

    def __init__(self, loop: Loop, port: int, budget: Budget, report: Callable[..., None]) -> None:
        """Start without connections. `port` is the port of all other relays. `report` logs a message."""
        self._loop = loop
        self._port = port
        self._budget = budget
        self._report = report
        self._tls: Tls | None = None
        self._peers: dict[PeerKey, _Peer] = {}

    @property
    def connections(self) -> int:
        return sum(len(relay.connections) for relay in self._peers.values())

    def use(self, tls: Tls) -> None:
        """Use `tls` for new connections. Close each present connection after its last stream."""
        self._tls = tls
        for relay in self._peers.values():
            relay.retire()

    def keep(self, wanted: Collection[PeerKey]) -> None:
        """Close each connection to a relay that is not in `wanted`, after the connection's last stream."""
        for key in self._peers.keys() - wanted:
            self._peers.pop(key).retire()

    def open(self, key: PeerKey, task_id: str, port: int, on_opened: OnOpened) -> Stream | None:
        """Open a stream to a task through the relay of the task's node. Return None if no connection is available."""
        if self._tls is None:
            return None
        relay = self._peers.get(key)
        if relay is None:
            relay = self._peers[key] = _Peer(key, self._loop, self._port, self._budget, self._report)
        mux = relay.choose(self._tls)
        return mux.open(task_id, port, on_opened) if mux is not None else None


class _Peer:
    """The connections to one relay."""

    def __init__(self, key: PeerKey, loop: Loop, port: int, budget: Budget, report: Callable[..., None]) -> None:
        self._key = key
        self._loop = loop
        self._port = port
        self._budget = budget
        self._report = report
        self._backoff = Backoff(Random(), first=0.05, limit=1.0)
        self._not_before = 0
        self.connections: list[_Link] = []

    def choose(self, tls: Tls) -> Mux | None:
        """Return the least busy connection for a new stream.

        If all connections carry bulk transfers, also open a new connection for later streams. If there is no
        connection, open one and return it, or return None if an attempt to connect has just failed.
        """
        now = self._loop.now
        best: Mux | None = None
        least = 0.0
        usable = connecting = 0
        for link in self.connections:
            mux = link.mux
            if not mux.usable:
                continue
            usable += 1
            connecting += mux.peer is None
            load = mux.load.at(now) if mux.peer is not None else CONNECTING
            if best is None or load < least:
                best, least = mux, load
        if best is not None and (least < BUSY or connecting or usable >= MAX_CONNECTIONS):
            return best
        if now < self._not_before:
            return best
        node_id, address = self._key
        link = _Link(self._loop, tls, node_id, (address, self._port), self._budget, self._ended)
        self.connections.append(link)
        return best or link.mux

    def retire(self) -> None:
        for link in tuple(self.connections):
            link.mux.retire()

    def _ended(self, link: _Link, reason: str) -> None:
        self.connections.remove(link)
        if link.mux.has_received:
            self._backoff.reset()
        elif reason:
            self._not_before = self._loop.now + int(self._backoff.next() * SECOND)
        if reason:
            self._report("connection to relay lost", node=self._key[0], address=self._key[1], reason=reason)


class _Link:
    """A connection that this relay opens to another relay. It tries two addresses, like `core.transport.relay_port`."""

    def __init__(
        self,
        loop: Loop,
        tls: Tls,
        node_id: str,
        address: tuple[str, int],
        budget: Budget,
        ended: Callable[[_Link, str], None],
    ) -> None:
        self._loop = loop
        self._tls = tls
        self._node_id = node_id
        self._on_ended = ended
        self.mux = Mux(loop, budget, self._identify, self._ended)
        self._port = address[1]
        self._dials = [Dial(loop, *address, self._dialled)]
        self._failures = 0
        self._head_start = loop.call_later(int(HEAD_START * SECOND), self._dial_overlay)

    def _dial_overlay(self) -> None:
        self._head_start.cancel()
        self._dials.append(Dial(self._loop, overlay_address(self._node_id), self._port, self._dialled, is_overlay=True))

    def _dialled(self, sock: socket.socket | None) -> None:
        if sock is None:
            self._failures += 1
            if len(self._dials) == 1:
                self._dial_overlay()
            elif self._failures == len(self._dials):
                self.mux.close("cannot connect")
            return
        self._stop_dialling()
        tune_for_relays(sock)
        self._loop.unwatch(sock)
        secure = SecureSocket(self._loop, sock, self._tls.client(self._node_id), self.mux)
        self.mux.attach(secure)
        secure.start()

    def _identify(self, connection: ssl.SSLObject) -> Peer:
        return self._tls.peer(connection)  # the handshake has checked the node ID

    def _ended(self, mux: Mux, reason: str) -> None:
        self._stop_dialling()
        self._on_ended(self, reason)

    def _stop_dialling(self) -> None:
        self._head_start.cancel()
        for dial in self._dials:
            dial.cancel()
