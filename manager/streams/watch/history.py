"""Keeps the last changes of the store, so that watchers can resume after an interruption."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict, dataclass, fields
from functools import cache
from heapq import merge
from itertools import batched, chain, groupby, takewhile
from operator import attrgetter
from typing import Any, cast

from core.codec import encode
from core.errors import FailedPrecondition
from core.model import Service, StoreObject, Task, TaskSpec
from manager.state.store import KINDS, STORED, Commit, Event, EventKind, Kind
from manager.streams.watch.packing import Block, Kept, pack, unpack
from manager.streams.watch.selector import ALL_KINDS
from proto.store_pb2 import HistoryRing

KEPT = 8192
"""The maximum number of changes of each kind of object. With a common limit, changes of tasks would displace all
others. For the same reason, the runs of cron jobs have limits of their own."""
KEPT_SIZE = 16 << 20
"""The maximum size of the serialized changes of each kind of object, in bytes. In memory, changes are several times
larger."""
NEVER = 2**63
"""Later than all times."""
BLOCK = 64
"""The number of changes that are compressed together. As many of the newest stay as they are, for the watchers."""
_TASK_SIZE = 512
"""The estimated size of a task in bytes, without the spec and the texts of the status."""


@dataclass(frozen=True, slots=True)
class Changes:
    version: int
    """The index of the Raft log entry with these changes."""
    at: int
    """When the leader proposed the entry, in nanoseconds since the epoch."""
    events: tuple[Event, ...]


class VersionLost(FailedPrecondition):
    def __init__(self, version: int, oldest: int) -> None:
        super().__init__(
            f"cannot resume after version {version}: only changes after version {oldest} are kept; "
            f"list the objects again, and watch from the version of that list"
        )


class History:
    def __init__(self, version: int, kept: int = KEPT, size: int = KEPT_SIZE) -> None:
        """Keeps at most `kept` changes and `size` bytes of each kind, but always the newest change.

        A compressed block stays until all its changes are beyond these limits.
        """
        self.version = version
        self._kept = kept
        self._size = size
        self._rings: dict[Kind, _Ring] = {}
        self._run_rings: dict[Kind, _Ring] = {}
        """The changes of tasks and services by the runs of cron jobs."""
        self._begins_at = 0
        """The time of the first change after a restored snapshot without a history; otherwise 0."""
        self._reset(version)

    def take(self, commit: Commit) -> None:
        """Add the commit's changes. A restored snapshot replaces the history with its own, which may be empty."""
        self.version = commit.index
        if commit.restored:
            self._restore(commit)
        elif self._begins_at == NEVER:
            self._begins_at = commit.at
        for position, event in enumerate(commit.events):
            self._add(commit, position, event)

    def compress(self) -> None:
        """Compress at most one block of older changes, so that the caller is not delayed for long."""
        for ring in chain(self._rings.values(), self._run_rings.values()):
            if len(ring.recent) >= 2 * BLOCK:
                ring.compress()
                return

    def freeze(self) -> Iterator[bytes]:
        """Return the present history for a snapshot. It is encoded as it is read, which any thread may do."""
        if self._begins_at == NEVER:
            return iter(())
        encoders = [ring.freeze(self._begins_at, is_of_runs=False) for ring in self._rings.values()]
        encoders += [ring.freeze(self._begins_at, is_of_runs=True) for ring in self._run_rings.values()]
        return (encoder() for encoder in encoders)

    def after(self, version: int, kinds: Iterable[Kind]) -> list[Changes]:
        """Raises VersionLost if some of the changes are no longer kept."""
        rings = self._rings_of(kinds)
        oldest = max((ring.oldest for ring in rings), default=0)
        if version < oldest:
            raise VersionLost(version, oldest)
        return list(_by_entry([ring.after(version) for ring in rings]))

    def since(self, at: int, kinds: Iterable[Kind]) -> Iterator[Changes]:
        """Return the changes since `at`. They are decompressed as they are read, and later changes are left out."""
        return _by_entry([ring.since(at) for ring in self._rings_of(kinds)])

    def complete_since(self, kinds: Iterable[Kind], with_runs: bool = True) -> int:
        """Return the time (ns) since which all changes are kept; NEVER if nothing changed after a restored snapshot."""
        return max([self._begins_at, *(ring.complete_since for ring in self._rings_of(kinds, with_runs))])

    def _rings_of(self, kinds: Iterable[Kind], with_runs: bool = True) -> list[_Ring]:
        groups = (self._rings, self._run_rings) if with_runs else (self._rings,)
        return [rings[kind] for kind in kinds for rings in groups if kind in rings]

    def _add(self, commit: Commit, position: int, event: Event) -> None:
        watched = _watched(event)
        if watched is None:
            return
        # If the entry consists of this object, its size saves the encoding of the object.
        is_entry = len(commit.events) == 1 and watched is event and event.kind is not EventKind.DELETE
        size = commit.size if is_entry else 0
        rings = self._run_rings if _is_of_run(event) else self._rings
        rings[type(event.object)].add((commit.index, position), commit.at, watched, size)

    def _restore(self, commit: Commit) -> None:
        self._reset(commit.index)
        self._begins_at = 0 if commit.history else NEVER
        for saved in map(HistoryRing.FromString, commit.history):
            rings = self._run_rings if saved.is_of_runs else self._rings
            rings[KINDS[saved.kind]].restore(saved)

    def _reset(self, version: int) -> None:
        self._rings = {kind: _Ring(kind, version, self._kept, self._size) for kind in ALL_KINDS}
        self._run_rings = {kind: _Ring(kind, version, self._kept, self._size) for kind in (Service, Task)}


class _Ring:
    def __init__(self, kind: Kind, version: int, max_count: int, max_size: int) -> None:
        self._kind = kind
        self.oldest = version
        """All changes after this version are kept."""
        self.complete_since = 0
        """The time (ns) of the newest change that was dropped."""
        self.recent: deque[Kept] = deque()
        self._blocks: deque[Block] = deque()
        """The changes before `recent`."""
        self._count = 0
        self._max_count = max_count
        self._max_size = max_size
        self._size = 0
        self._spec: TaskSpec | None = None
        """The last spec whose size was added. The tasks of a service share one spec, so its size is added only once."""

    def add(self, order: tuple[int, int], at: int, event: Event, size: int) -> None:
        """Keep a change. `size` is the size of its serialized object; 0 if it is unknown."""
        kept = Kept(order, at, event, self._size_of(event, size))
        self._size += kept.size
        self._count += 1
        while self._blocks and self._is_full_without(self._blocks[0]):
            block = self._blocks.popleft()
            self._record_drop(block.count, block.size, block.last_version, block.latest_time)
        while not self._blocks and self.recent and (self._count > self._max_count or self._size > self._max_size):
            dropped = self.recent.popleft()
            self._record_drop(1, dropped.size, dropped.order[0], dropped.at)
        self.recent.append(kept)

    def compress(self) -> None:
        self._blocks.append(pack([self.recent.popleft() for _ in range(BLOCK)]))

    def freeze(self, begins_at: int, is_of_runs: bool) -> Callable[[], bytes]:
        saved = HistoryRing(kind=STORED[self._kind].key, is_of_runs=is_of_runs, oldest=self.oldest)
        saved.complete_since = max(begins_at, self.complete_since)
        blocks = list(self._blocks)
        recent = list(self.recent)

        def encoded() -> bytes:
            newest = map(pack, batched(recent, BLOCK, strict=False))
            for block in chain(blocks, newest):
                saved.blocks.add(**asdict(block))
            return saved.SerializeToString()

        return encoded

    def restore(self, saved: HistoryRing) -> None:
        self.oldest = saved.oldest
        self.complete_since = saved.complete_since
        for block in saved.blocks:
            self._blocks.append(Block(block.count, block.size, block.last_version, block.latest_time, block.data))
            self._count += block.count
            self._size += block.size

    def after(self, version: int) -> list[Kept]:
        blocks = takewhile(lambda block: block.last_version > version, reversed(self._blocks))
        older = (kept for block in blocks for kept in reversed(unpack(block, self._kind)))
        newest_first = chain(reversed(self.recent), older)
        return list(takewhile(lambda kept: kept.order[0] > version, newest_first))[::-1]

    def since(self, at: int) -> Iterator[Kept]:
        """Return the changes since `at`. Check all kept changes, because a new leader's clock may be behind."""
        blocks = [block for block in self._blocks if block.latest_time >= at]
        older = (kept for block in blocks for kept in unpack(block, self._kind))
        return (kept for kept in chain(older, tuple(self.recent)) if kept.at >= at)

    def _is_full_without(self, block: Block) -> bool:
        return self._count - block.count >= self._max_count or self._size - block.size >= self._max_size

    def _record_drop(self, count: int, size: int, version: int, at: int) -> None:
        self._count -= count
        self._size -= size
        self.oldest = version
        self.complete_since = max(self.complete_since, at)

    def _size_of(self, event: Event, known: int) -> int:
        """Return how many bytes the event adds. The size of `event.old` was added with an earlier change."""
        item = event.object
        if not isinstance(item, Task):
            return known or int(encode(item).ByteSize())
        size = _TASK_SIZE + len(item.status.message) + len(item.status.err)
        has_new_spec = not isinstance(event.old, Task) or event.old.spec is not item.spec
        if has_new_spec and item.spec is not self._spec:
            self._spec = item.spec
            size += encode(item.spec).ByteSize()
        return size


def _is_of_run(event: Event) -> bool:
    """Return whether the event changes a task of a cron job, or only the job's status."""
    item = event.object
    if isinstance(item, Task):
        return item.scheduled_at != 0
    is_cron_update = isinstance(item, Service) and item.cron is not None and event.kind is EventKind.UPDATE
    return is_cron_update and cast(Service, event.old).spec == cast(Service, item).spec


def _by_entry(changes_by_kind: Iterable[Iterable[Kept]]) -> Iterator[Changes]:
    for version, group in groupby(merge(*changes_by_kind, key=lambda kept: kept.order), lambda kept: kept.order[0]):
        entry = list(group)
        yield Changes(version, entry[0].at, tuple(kept.event for kept in entry))


def _watched(event: Event) -> Event | None:
    """Return the event without the parts that watchers do not receive. Return None if only these parts changed."""
    watched = STORED[type(event.object)].watched
    if watched is None:
        return event
    new, old = watched(event.object), event.old and watched(event.old)
    if new is event.object and old is event.old:
        return event
    is_hidden = event.kind is EventKind.UPDATE and _is_same(new, old) and not _is_same(event.object, event.old)
    return None if is_hidden else Event(event.kind, new, old)


def _is_same(new: StoreObject, old: StoreObject | None) -> bool:
    """Return whether two versions of an object differ at most in `meta`."""
    values = _values(cast(Any, type(new)))
    return values(new) == values(old)


@cache
def _values(kind: Any) -> Callable[[Any], object]:
    return attrgetter(*(field.name for field in fields(kind) if field.name != "meta"))
