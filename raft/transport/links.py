"""The streams on which this member sends Raft messages to the other members."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from random import Random

from core.errors import PyswarmError
from identity.credentials import Credentials
from raft.algorithm.events import Connected, Disconnected, Event, Received
from raft.membership import Configuration, Peer
from raft.messages import Message
from raft.transport.link import Connection, Link


class Links:
    def __init__(
        self,
        own: Peer,
        credentials: Credentials,
        post: Callable[[Event], None],
        moved: Callable[[], None],
        removed: Callable[[], None],
        refused: Callable[[str, PyswarmError], None],
    ) -> None:
        self._own = own
        self._credentials = credentials
        self._post = post
        self._moved = moved
        self._removed = removed
        self._refused = refused
        self._configuration = Configuration()
        self._rng = Random()
        self._links: dict[str, Link] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._closed = False
        self._unsubscribe = credentials.subscribe(self._renew)

    def follow(self, configuration: Configuration) -> None:
        """Open, renew and close links to match `configuration`.

        A link keeps an address from `seen_at` until the entry of its own member changes. Otherwise, if several members
        have moved, the record of the first new address would cut off the others.
        """
        before, self._configuration = self._configuration, configuration
        wanted = {peer.node_id: peer for peer in configuration.peers.values() if peer.node_id != self._own.node_id}
        for node_id in self._links.keys() - wanted.keys():
            self._drop(node_id)
        for node_id, peer in wanted.items():
            link = self._links.get(node_id)
            if link is None:
                self._links[node_id] = self._open(peer)
            elif _target(peer) not in (_target(link.peer), _target(before.peers[node_id])):
                link.renew(peer)

    def send(self, receiver: str, message: Message) -> None:
        link = self._links.get(receiver)
        if link is not None:
            link.send(message)

    def reachable(self, node_id: str) -> bool:
        link = self._links.get(node_id)
        return node_id == self._own.node_id or (link is not None and link.up)

    def connection(self, node_id: str) -> Connection | None:
        """Return the connection to a member, or None while there is no connection."""
        link = self._links.get(node_id)
        return None if link is None else link.connection

    def seen_at(self, node_id: str, addr: str) -> None:
        """Connect to the member `node_id` at `addr` without delay, because it has just been seen there."""
        link = self._links.get(node_id)
        if link is None or (link.up and link.peer.addr == addr):
            return
        if link.peer.addr != addr:
            link.renew(replace(link.peer, addr=addr))
        else:
            link.retry()

    def moved(self) -> list[Peer]:
        """Return the members whose new address is not in the log yet, each with its new address."""
        peers = self._configuration.peers
        up = [(peers[node_id], link.peer.addr) for node_id, link in self._links.items() if link.up]
        return [replace(peer, addr=addr) for peer, addr in up if peer.addr != addr]

    async def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._unsubscribe()
        for node_id in list(self._links):
            self._drop(node_id)
        await asyncio.gather(*self._closing)

    def _open(self, peer: Peer) -> Link:
        callbacks = self._received, self._changed, self._removed, self._refused
        return Link(self._own, peer, self._credentials, self._rng, *callbacks)

    def _drop(self, node_id: str) -> None:
        task = asyncio.create_task(self._links.pop(node_id).close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)

    def _renew(self) -> None:
        for link in self._links.values():
            link.renew()

    def _received(self, sender: str, message: Message) -> None:
        self._post(Received(sender, message))

    def _changed(self, node_id: str, up: bool) -> None:
        self._post(Connected(node_id) if up else Disconnected(node_id))
        if up:
            self._moved()


def _target(peer: Peer) -> tuple[str, int]:
    return peer.addr, peer.incarnation
