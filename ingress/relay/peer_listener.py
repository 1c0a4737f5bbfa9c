"""Accepts connections from other relays, and connects their streams to this node's containers.

A stream carries the data of one client. Many streams share a connection between two relays.
"""

import socket
import ssl
from collections.abc import Callable, Mapping
from functools import partial

from core.errors import PermissionDenied
from core.transport.client_addresses import source_of_address
from ingress.io.capacity import SourceCapacity
from ingress.io.loop import WRITE
from ingress.io.sockets import Dial, Listener, tune_for_relays
from ingress.plan import UDP_SUFFIX, ExportKey
from ingress.relay.datagrams import DatagramLeg
from ingress.relay.flow_control import Budget
from ingress.relay.leg import join
from ingress.relay.mux import Mux
from ingress.relay.preamble import PreambleReader
from ingress.relay.service import Resources
from ingress.relay.stream import Stream
from ingress.relay.tcp import TcpLeg
from ingress.relay.tls import Peer, SecureSocket, Tls

MAX_HANDSHAKES = 128
"""The maximum number of connections that are not authenticated yet."""
MAX_HANDSHAKES_PER_SOURCE = 32
"""The maximum for one source address. A relay opens at most four connections, so eight nodes can share an address."""


class PeerListener:
    """Only nodes of the cluster may connect, and only to containers with published ports."""

    def __init__(self, resources: Resources, budget: Budget, report: Callable[..., None], bulk_socket: str) -> None:
        """Connections for bulk data are passed to the daemon through the Unix socket `bulk_socket`."""
        self._bulk_socket = bulk_socket
        self._resources = resources
        self._budget = budget
        self._report = report
        self._handshakes = SourceCapacity(MAX_HANDSHAKES, MAX_HANDSHAKES_PER_SOURCE)
        self._listener: Listener | None = None
        self._tls: Tls | None = None
        self._exports: Mapping[ExportKey, str] = {}
        self._nodes: frozenset[str] = frozenset()
        self._connections: set[Mux] = set()

    @property
    def connections(self) -> int:
        return len(self._connections)

    @property
    def bound(self) -> bool:
        return self._listener is not None

    def bind(self, address: str, port: int) -> None:
        """Raises OSError if the port is in use."""
        if self._listener is None:
            inherited = self._resources.inherited.pop((address, port), None)
            listener = Listener(
                self._resources.loop, address, port, self._accept, self._handshakes, inherited=inherited
            )
            try:
                listener.listen()
            except OSError:
                listener.close()
                raise
            self._listener = listener

    def use(self, tls: Tls) -> None:
        """Use `tls` for new connections. Old connections accept no new streams, and close after their last stream."""
        self._tls = tls
        self._retire()

    def admit(self, exports: Mapping[ExportKey, str], nodes: frozenset[str]) -> None:
        """Accept streams from `nodes` to `exports`. Close the connections of all other nodes."""
        self._exports = exports
        self._nodes = nodes
        for mux in tuple(self._connections):
            if mux.peer is not None and mux.peer.node_id not in nodes:
                mux.close(f"node {mux.peer.node_id} is no longer in the cluster")

    def retire(self) -> None:
        """Stop listening, and accept no new streams. Open streams continue."""
        if self._listener is not None:
            self._listener.close()
            self._listener = None
        self._retire()

    def _retire(self) -> None:
        for mux in tuple(self._connections):
            mux.retire()

    def _accept(self, sock: socket.socket) -> None:
        try:
            source = source_of_address(sock.getpeername()[0])
        except OSError:  # the peer has disconnected
            sock.close()
            return
        if self._tls is None or not self._handshakes.admit(source):
            sock.close()
            return
        PreambleReader(self._resources.loop, sock, self._bulk_socket, partial(self._arrived, source))

    def _arrived(self, source: str, sock: socket.socket | None, is_refused: bool) -> None:
        tls = self._tls
        assert tls is not None
        if sock is None:
            self._handshakes.release(source)
            self._resources.counters.refused_peers += is_refused
            return
        tune_for_relays(sock)
        identify, ended = partial(self._identify, tls, source), partial(self._ended, source)
        mux = Mux(self._resources.loop, self._budget, identify, ended, self._serve)
        mux.attach(SecureSocket(self._resources.loop, sock, tls.server(), mux))
        self._connections.add(mux)
        if self._listener is None:  # the relay has begun to stop since the peer connected
            mux.retire()

    def _identify(self, tls: Tls, source: str, connection: ssl.SSLObject) -> Peer:
        peer = tls.peer(connection)
        if peer.node_id not in self._nodes:
            raise PermissionDenied(f"node {peer.node_id} is not in the cluster")
        self._handshakes.release(source)
        return peer

    def _ended(self, source: str, mux: Mux, reason: str) -> None:
        self._connections.discard(mux)
        if mux.peer is None:
            self._handshakes.release(source)
            self._resources.counters.refused_peers += 1
        if reason:
            self._report("connection from relay ended", node=mux.peer.node_id if mux.peer else "", reason=reason)

    def _serve(self, stream: Stream, task_id: str, port: int) -> None:
        address = self._exports.get((task_id, port))
        if address is None or self._resources.capacity.full:
            stream.refuse()
            return
        if task_id.endswith(UDP_SUFFIX):
            self._serve_datagrams(stream, address, port)
            return
        self._resources.capacity.take()
        dial = Dial(self._resources.loop, address, port, partial(self._dialled, stream))
        stream.on_ended = partial(self._stream_ended, dial)

    def _serve_datagrams(self, stream: Stream, address: str, port: int) -> None:
        try:
            leg = DatagramLeg(self._resources.loop, address, port)
        except OSError:
            stream.refuse()
            return
        self._resources.capacity.take()
        stream.on_ended = self._resources.capacity.give_back
        self._resources.counters.served += 1
        stream.accept()
        join(leg, stream)

    def _dialled(self, stream: Stream, sock: socket.socket | None) -> None:
        if sock is None:
            stream.refuse()
            return
        self._resources.counters.served += 1
        stream.accept()
        join(TcpLeg(self._resources.loop, sock, watched=WRITE), stream)

    def _stream_ended(self, dial: Dial) -> None:
        dial.cancel()
        self._resources.capacity.give_back()
