"""Keeps a node on one machine, if a copy of its disk starts on another.

A copy has the node's certificate, so only the hardware tells the machines apart. A second machine waits until the node
is down, and then continues it. If the first machine keeps sending heartbeats instead, the second is a clone. The clone
stores this result itself (pyswarm.daemon.node.clones), so it also stays out while the first machine is off.

A node that names no hardware looks like a second machine after a change of its address. It waits just as long, but the
node is not marked as down meanwhile, and so keeps its tasks.
"""

from collections.abc import Mapping
from dataclasses import replace

from core.clock import SECOND
from core.errors import AlreadyExists, FailedPrecondition
from core.logs import logger
from core.model import Node, NodeState
from manager.dispatcher.liveness import Liveness
from manager.dispatcher.nodes import Machine
from manager.dispatcher.session import AgentSession
from manager.dispatcher.writes import NodeWriter
from manager.rules.nodes import hostname_of
from manager.state.store import View

REPORTED_FOR = 60 * SECOND
"""How long (ns) a clone is reported after its last call."""
_MOST_REPORTED = 8
_MOST_WAITING = 256

log = logger("manager.dispatcher")


class Clones:
    """Decides which machine may act as a node, and keeps `Node.clones` up to date. Times are in ns."""

    def __init__(
        self, view: View, sessions: Mapping[str, AgentSession], liveness: Liveness, writer: NodeWriter, now: int
    ) -> None:
        self._view = view
        self._sessions = sessions
        self._liveness = liveness
        self._writer = writer
        self._last_calls = {node.id: dict.fromkeys(node.clones, now) for node in view.nodes() if node.clones}
        """By the node's id and the clone's address."""

    def check(self, node_id: str, machine: Machine, now: int) -> None:
        """Raise AlreadyExists if the machine is a clone of the node, and FailedPrecondition while that is undecided."""
        node = self._view.node(node_id)
        if node is None or node.description is None:
            return
        session = self._sessions.get(node_id)
        first = session.machine if session is not None else Machine(node.machine_id, node.status.addr)
        if first.is_same(machine):
            return
        name = hostname_of(node)
        if _was_refused(node, machine) or (session is not None and self._runs_beside(session, machine, now)):
            self._record(node, machine, now)
            raise AlreadyExists(f"this machine is a clone of node {name}, which has the address {first.addr}")
        is_down = node.status.state is NodeState.DOWN and not self._liveness.is_alive(node_id)
        has_moved = not first.id and self._liveness.postpone(node_id, now)
        if not (is_down or has_moved):
            raise FailedPrecondition(
                f"node {name} is on another machine, at {first.addr}: this machine can continue it once that is down"
            )
        self._last_calls.get(node_id, {}).pop(machine.addr, None)

    def store(self, now: int) -> None:
        """Write the clones that have called recently to their nodes. Call this periodically."""
        for node_id, calls in list(self._last_calls.items()):
            recent = {addr: at for addr, at in calls.items() if now < at + REPORTED_FOR}
            self._last_calls[node_id] = recent
            node = self._view.node(node_id)
            if node is None or not (recent or node.clones):
                del self._last_calls[node_id]
            else:
                self._writer.update(node_id, "clones", self._with_clones)

    def _runs_beside(self, session: AgentSession, machine: Machine, now: int) -> bool:
        """Return whether the session has had a message that was sent after the other machine's first call."""
        key = machine.id or machine.addr
        if len(session.other_machines) < _MOST_WAITING:
            session.other_machines.setdefault(key, now)
        first_call = session.other_machines.get(key, now)
        return session.last_message_at > first_call + self._liveness.timing.heartbeat_period

    def _record(self, node: Node, clone: Machine, now: int) -> None:
        addr = clone.addr
        if addr == node.status.addr:  # a configured address, such as that of a NAT gateway, is copied with the disk
            addr += f" (connecting from {clone.source})"
        calls = self._last_calls.setdefault(node.id, {})
        if addr not in calls:
            log.warning("a clone of a node is refused", node=node.id, addr=node.status.addr, clone=addr)
        if addr in calls or len(calls) < _MOST_REPORTED:
            calls[addr] = now

    def _with_clones(self, view: View, node: Node) -> Node:
        return replace(node, clones=tuple(sorted(self._last_calls.get(node.id, ()))))


def _was_refused(node: Node, machine: Machine) -> bool:
    """Return whether the machine is known as a clone. One from a snapshot of an earlier version cannot say so."""
    is_earlier_version = bool(node.machine_id) and not machine.id
    return machine.is_clone or (is_earlier_version and machine.addr in node.clones)
