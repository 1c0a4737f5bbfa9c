"""Adapts the Raft library pysyncobj. raft.algorithm.hooks lists the private names that this module uses.

S5-S10 and L6 are defects of pysyncobj (see docs/internals/raft.md).
"""

import zlib
from collections.abc import Callable
from functools import cache
from typing import Any, Protocol

from pysyncobj import SyncObj, SyncObjConf, syncobj
from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.journal import Journal as PysyncobjJournal
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from core.clock import SECOND
from raft import codec
from raft.algorithm import hooks
from raft.algorithm.snapshots import Snapshots
from raft.api import MAX_COMMAND, Timing
from raft.membership import Membership
from raft.messages import Entry
from raft.storage.journal import Journal

_BATCH_BYTES = MAX_COMMAND + (256 << 10)
"""The maximum size of a batch in bytes. A command must be smaller, or pysyncobj would pickle and split it."""


class _Node(Node):  # type: ignore[misc]  # pysyncobj has no types
    """A node whose hash is the same in every process, so that simulations can be repeated."""

    def __init__(self, node_id: str) -> None:
        super().__init__(node_id)
        self._hash = zlib.crc32(node_id.encode())

    def __hash__(self) -> int:
        return self._hash


@cache
def _node(node_id: str) -> _Node:
    """Return the node. It is the same object at each call, because pysyncobj compares different objects slowly."""
    return _Node(node_id)


class Owner(Protocol):
    """The methods that Core calls, all in the Raft thread."""

    def sent(self, receiver: str, message: dict[str, Any]) -> bool: ...
    def apply(self, command: bytes) -> None: ...
    def write_proposals(self) -> None: ...
    def poll(self) -> None: ...
    def leading(self) -> None:
        """Called when this member has become the leader, before it writes its first entry."""
        ...

    def freeze(self, last: Entry, prev_term: int) -> None: ...


class Log(PysyncobjJournal):  # type: ignore[misc]  # pysyncobj has no types
    """Gives pysyncobj access to the journal, and updates the membership."""

    def __init__(self, journal: Journal, membership: Membership, snapshot_index: int) -> None:
        self.journal = journal
        self.membership = membership
        self._committed = max(1, snapshot_index)

    def add(self, command: bytes, idx: int, term: int) -> None:
        self.journal.append(Entry(command, idx, term))
        change = codec.change_of(command)
        if change is not None and idx > self.membership.base_index:
            self.membership.appended(idx, change)

    def clear(self) -> None:
        self.journal.truncate(0)

    def deleteEntriesFrom(self, position: int) -> None:
        if position < len(self.journal.entries):
            index = self.journal.entries[position].idx
            self.journal.truncate(index)
            self.membership.truncated(index)

    def deleteEntriesTo(self, position: int) -> None:
        index = self.journal.entries[position].idx
        self.journal.compact(index)
        self.membership.compacted(index)

    def __getitem__(self, position: Any) -> Any:
        return self.journal.entries[position]

    def __len__(self) -> int:
        return len(self.journal.entries)

    def _destroy(self) -> None:
        self.journal.close()

    def setRaftCommitIndex(self, index: int) -> None:
        self.journal.sync()  # entries must be on this disk before they are applied

    def getRaftCommitIndex(self) -> int:
        return self._committed

    def setCurrentTerm(self, term: int, candidate: str | None) -> None:
        self.journal.vote(term, candidate or "")

    def getCurrentTerm(self) -> int:
        return self.journal.term

    def getVotedForNodeId(self) -> str | None:
        return self.journal.candidate or None


class _Serializer:
    """Replaces the part of pysyncobj that writes and sends snapshots."""

    def __init__(self, owner: Owner, snapshots: Snapshots) -> None:
        self._owner = owner
        self._snapshots = snapshots
        self.busy = False
        self.failure: Exception | None = None

    def __fspath__(self) -> str:
        return str(self._snapshots.path)

    def checkSerializing(self) -> tuple[int, int | None]:
        if not self.busy:
            return SERIALIZER_STATE.NOT_SERIALIZING, None
        index = self._snapshots.written()
        if index is None:
            return SERIALIZER_STATE.SERIALIZING, None
        self.busy = False
        return SERIALIZER_STATE.SUCCESS, index

    def serialize(self, data: tuple[Any, ...], _: int) -> None:
        self.busy = True
        self._owner.freeze(Entry(*data[1]), data[2][2])

    def deserialize(self) -> tuple[None, Entry, Entry, tuple[()]]:
        try:
            prev, last = self._snapshots.restored()
        except Exception as error:
            self.failure = error  # S9: pysyncobj would ignore the error and acknowledge missing entries
            raise
        return None, last, prev, ()

    def getTransmissionData(self, _: Node) -> tuple[bytes, bool, bool]:
        return b"", True, True  # makes pysyncobj send a message that `translate.wants_snapshot` recognises

    def setTransmissionData(self, _: object) -> bool:
        return True  # the snapshot is already on this disk

    def cancelTransmisstion(self, _: Node) -> None:
        """Do nothing: the transport cancels its own transfers."""


class _Wire(Transport):  # type: ignore[misc]  # pysyncobj has no types
    def __init__(self, owner: Owner) -> None:
        super().__init__(None, None, [])
        self._owner = owner

    def send(self, node: Node, message: dict[str, Any]) -> bool:
        return self._owner.sent(node.id, message)


class _Poller:
    def __init__(self, owner: Owner) -> None:
        self._owner = owner

    def poll(self, _: float) -> None:
        self._owner.poll()


class Core(SyncObj):  # type: ignore[misc]  # pysyncobj has no types
    """pysyncobj with the journal, snapshots and transport of this package. Only the Raft thread may use it."""

    def __init__(self, own_id: str, log: Log, timing: Timing, owner: Owner, snapshots: Snapshots) -> None:
        hooks.install()
        self._own = owner
        self.log = log
        self._serializer = _Serializer(owner, snapshots)
        self._wire = _Wire(owner)
        conf = SyncObjConf(
            autoTick=False,
            journalFile=log,
            fullDumpFile=self._serializer,
            useFork=False,
            appendEntriesUseBatch=True,
            commandsWaitLeader=False,
            dynamicMembershipChange=False,  # S6, S10: raft.membership replaces it
            raftMinTimeout=timing.election_min / SECOND,
            raftMaxTimeout=timing.election_max / SECOND,
            appendEntriesPeriod=timing.heartbeat / SECOND,
            leaderFallbackTimeout=timing.check_quorum / SECOND,
            connectionTimeout=timing.election_max / SECOND,
            appendEntriesBatchSizeBytes=_BATCH_BYTES,
            logCompactionMinTime=1e18,
            onStateChanged=self._state_changed,
        )
        self._settings, self._keep_entries = conf, timing.keep_entries
        self.snapshot_every(timing.snapshot_entries)
        others = [_node(voter) for voter in log.membership.current.voters if voter != own_id]
        super().__init__(_node(own_id), others, conf, nodeClass=_Node, transport=self._wire)
        hooks.check_instance(self)
        self._idToMethod = {0: self._apply}
        self._poller = _Poller(owner)

    # -- called by pysyncobj

    def _checkCommandsToApply(self) -> None:
        self._own.write_proposals()

    def _apply(self, command: bytes, _doApply: bool) -> None:
        self._own.apply(command)

    def _state_changed(self, _: int, new: int) -> None:
        if new == 2:  # leader
            self._own.leading()

    # -- called by Algorithm

    def set_timeouts(self, timing: Timing) -> None:
        self._settings.raftMinTimeout = timing.election_min / SECOND
        self._settings.raftMaxTimeout = timing.election_max / SECOND
        self._settings.leaderFallbackTimeout = timing.check_quorum / SECOND

    def snapshot_every(self, entries: int) -> None:
        self._settings.logCompactionMinEntries = entries + self._keep_entries

    def tick(self) -> None:
        self.doTick(0.0)
        self._raise_failure()

    def deliver(self, sender: str, message: dict[str, Any]) -> None:
        node = _node(sender)
        sent = self._SyncObj__raftNextIndex.get(node)
        self._wire._onMessageReceived(node, message)
        if sent is not None and message["type"] == "next_node_idx" and not message["reset"]:
            self._keep_next(node, sent)
        self._raise_failure()

    def _keep_next(self, node: _Node, sent: int) -> None:
        """Continue after the last sent entry. pysyncobj would send all unacknowledged entries again (L6)."""
        following = self._SyncObj__raftNextIndex
        if node in following:
            following[node] = max(following[node], sent)

    def connected(self, node_id: str, learner: bool) -> None:
        notify = self._wire._onReadonlyNodeConnected if learner else self._wire._onNodeConnected
        notify(_node(node_id))

    def disconnected(self, node_id: str, learner: bool) -> None:
        notify = self._wire._onReadonlyNodeDisconnected if learner else self._wire._onNodeDisconnected
        notify(_node(node_id))

    def add_voter(self, node_id: str) -> None:
        self._SyncObj__doChangeCluster(["add", node_id, _node(node_id)])

    def remove_voter(self, node_id: str) -> None:
        self._SyncObj__doChangeCluster(["rem", node_id, _node(node_id)])

    @property
    def freezing(self) -> bool:
        return self._serializer.busy

    @property
    def can_freeze(self) -> bool:
        """Whether `freeze` can be called. It needs the last two applied entries."""
        return int(self.raftLastApplied) > 1

    def freeze(self) -> None:
        """Take a snapshot of the applied state now."""
        prev, last = map(self.log.journal.at, (self.raftLastApplied - 1, self.raftLastApplied))
        self._serializer.serialize((None, last, prev, None), 0)

    def send_appends(self) -> None:
        self._SyncObj__sendAppendEntries()

    def restart_quorum_check(self) -> None:
        """Restart the timeout after which this leader steps down if no quorum answers."""
        self._SyncObj__lastResponseTime.update(dict.fromkeys(self._SyncObj__lastResponseTime, clock()))

    def is_leader(self) -> bool:
        return bool(self._isLeader())

    def transfer_leadership(self) -> bool:
        """Ask an up-to-date member to start an election. Return False if there is no such member."""
        reasons: list[int] = []
        self.transferLeadership(None, lambda _, reason: reasons.append(reason))
        return reasons == [0]

    def heartbeat_due(self) -> float:
        """Return the time of this leader's next heartbeat, in seconds of pysyncobj's clock."""
        return float(self._SyncObj__newAppendEntriesTime)

    @property
    def leader_id(self) -> str:
        node = self._getLeader()
        return "" if node is None else str(node.id)

    @property
    def election_deadline(self) -> float:
        """The time of the next election, in seconds of pysyncobj's clock."""
        return float(self._SyncObj__raftElectionDeadline)

    @election_deadline.setter
    def election_deadline(self, deadline: float) -> None:
        self._SyncObj__raftElectionDeadline = deadline

    def _raise_failure(self) -> None:
        if self._serializer.failure is not None:
            raise self._serializer.failure


def clock() -> float:
    """Return the time of pysyncobj's clock in seconds."""
    now: float = syncobj.monotonicTime()
    return now


Clock = Callable[[], float]
