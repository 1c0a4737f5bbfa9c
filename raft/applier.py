"""Applies committed entries to the state machine. A request that is committed twice is applied only once.

This module does no I/O.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator

from proto import raft_pb2 as pb
from raft import codec
from raft.algorithm.events import Committed, Freeze
from raft.api import StateMachine
from raft.membership import Change, Configuration
from raft.snapshot_progress import SnapshotProgress
from raft.storage.snapshot import Snapshot

REMEMBERED = 4096
"""The maximum number of request ids that are kept. It must be the same on all members."""


class AppliedRequests:
    """The ids of applied requests. They are part of the replicated state."""

    def __init__(self, requests: Iterable[tuple[bytes, int]] = ()) -> None:
        self._indexes = OrderedDict(requests)

    def index_of(self, request_id: bytes) -> int | None:
        return self._indexes.get(request_id)

    def applied(self, request_id: bytes, index: int) -> None:
        self._indexes[request_id] = index
        if len(self._indexes) > REMEMBERED:
            self._indexes.popitem(last=False)

    def requests(self) -> tuple[tuple[bytes, int], ...]:
        return tuple(self._indexes.items())


class Applier:
    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._applied_requests = AppliedRequests()
        self.configuration = Configuration()
        """The committed list of members."""
        self.index = 0
        """The index of the last applied entry. The caller of `committed` sets it."""
        self.snapshot_progress = SnapshotProgress()

    def progress(self) -> object:
        """Return a value that changes whenever more of the log or of a snapshot has arrived."""
        return self.snapshot_progress.received, self.snapshot_progress.read, self.index

    def committed(self, entry: Committed) -> int:
        """Apply an entry, unless an earlier entry with the same request was applied.

        Return the index of the applied entry.
        """
        earlier = self._applied_requests.index_of(entry.request_id)
        if earlier is not None:
            return earlier
        if isinstance(entry.body, Change):
            self.configuration = self.configuration.after(entry.body)
        else:
            self._machine.apply(entry.index, entry.request_id, entry.body)
        self._applied_requests.applied(entry.request_id, entry.index)
        return entry.index

    def index_of(self, request_id: bytes) -> int | None:
        return self._applied_requests.index_of(request_id)

    def thaw(self, snapshot: Snapshot) -> Callable[[], None]:
        """Read a snapshot, and return a function that installs the snapshot. Raises DamagedState.

        Any thread may call `thaw`. A running member calls the returned function on the event loop.
        """
        install_machine = self._machine.thaw(snapshot.index, self.snapshot_progress.read_all(snapshot.chunks()))
        applied_requests = AppliedRequests((request.request_id, request.index) for request in snapshot.state.requests)
        configuration = codec.decode_configuration(snapshot.state)

        def install() -> None:
            install_machine()
            self._applied_requests, self.configuration, self.index = applied_requests, configuration, snapshot.index

        return install

    def restore(self, snapshot: Snapshot) -> None:
        self.thaw(snapshot)()

    def freeze(self, at: Freeze) -> tuple[pb.RaftSnapshotState, Callable[[], Iterator[bytes]]]:
        """Return the members and request ids, and a function that encodes the state.

        Any thread may call the returned function.
        """
        requests = self._applied_requests.requests()
        state = pb.RaftSnapshotState(
            entry=codec.encode_entry(at.entry),
            prev_term=at.prev_term,
            members=[codec.encode_peer(peer) for peer in at.configuration.peers.values()],
            removed=sorted(at.configuration.removed),
            requests=[pb.RaftAppliedRequest(request_id=request_id, index=index) for request_id, index in requests],
        )
        return state, self._machine.freeze()
