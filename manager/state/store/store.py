"""The replicated state of the cluster. Each manager keeps this state in memory."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache

from core.errors import FailedPrecondition
from core.model import Cluster, Meta, Node, Service, StoreObject
from core.settings.sidecars import SIDECAR_OF
from manager.state.store.entry import decode_entry, with_omitted_data
from manager.state.store.entry_parts import completed_entry
from manager.state.store.events import Commit, Event, EventKind
from manager.state.store.fast_replace import changed
from manager.state.store.kinds import KINDS
from manager.state.store.snapshot import Frozen, thaw
from manager.state.store.tables import Tables
from manager.state.store.times import Step, moved
from manager.state.store.transaction import Change, Transaction
from manager.state.store.view import View

Watcher = Callable[[Commit], None]

_meta = lru_cache(maxsize=256)(Meta)
"""Returns one object for equal values, because many tasks are created and changed together. This saves memory."""


class Store(View):
    """The state machine of the Raft log.

    To miss no change, read the store and then call `watch` without an `await` in between.
    """

    def __init__(self) -> None:
        super().__init__(Tables())
        self.index = 0
        self._watchers: list[Watcher] = []
        self._expected: dict[bytes, tuple[Sequence[Change], int]] = {}
        """Maps request ids of this manager's proposals to changes and proposal times."""

    def watch(self, callback: Watcher) -> Callable[[], None]:
        """Call `callback` after every entry. Return a function that ends these calls.

        `callback` must not raise an exception or change the store.
        """
        self._watchers.append(callback)
        return lambda: self._watchers.remove(callback)

    def copy(self) -> Callable[[], Transaction]:
        """Return a function that creates a transaction on a copy of the current state.

        Any thread may call the function.
        """
        return Frozen(self._tables).transaction

    def transaction(self) -> Transaction:
        """Start a transaction, which collects the changes for a log entry.

        Always undo the changes with `rollback` before the next `await`, so that no other code sees them. `apply` makes
        the changes again when the entry is in the log.
        """
        return Transaction(self._tables)

    def expect(self, request_id: bytes, changes: Sequence[Change], proposed_at: int) -> None:
        """Keep the objects of a proposed entry, so that `apply` need not decode them."""
        self._expected[request_id] = (changes, proposed_at)

    def forget(self, request_id: bytes) -> None:
        self._expected.pop(request_id, None)

    def apply(self, index: int, request_id: bytes, command: bytes) -> None:
        command = completed_entry(command, self._tables.entry_parts)
        expected = self._expected.pop(request_id, None)
        changes, proposed_at = expected if expected is not None else decode_entry(command, self.spec)
        step = self._move_times(changes[0].object) if changes else 0
        events = tuple(self._apply(change, index, proposed_at + step) for change in changes)
        self.index = index
        self._notify(Commit(index, events, at=proposed_at + step, size=len(command), step=step))

    def freeze(self, history: Iterable[bytes] = ()) -> Callable[[], Iterator[bytes]]:
        return Frozen(self._tables, history).chunks

    def thaw(self, index: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        tables, history = thaw(chunks)

        def install() -> None:
            self._tables = tables
            self.index = index
            self._expected.clear()
            self._notify(Commit(index, restored=True, history=tuple(history)))

        return install

    def restore(self, index: int, chunks: Iterator[bytes]) -> None:
        self.thaw(index, chunks)()

    def _move_times(self, first: StoreObject) -> int:
        """Move all stored times if the entry's first object steps the cluster's time. Return the step's size (ns)."""
        if not isinstance(first, Cluster) or first.time is None or self.cluster is None:
            return 0
        size = first.time.offset - (self.cluster.time.offset if self.cluster.time else 0)
        if size:
            step = Step.to(first.time, size)
            for kind in KINDS.values():
                for item in self._tables.all(kind):
                    self._tables.put(moved(item, step))
        return size

    def _apply(self, change: Change, index: int, now: int) -> Event:
        item = change.object
        if change.kind is EventKind.DELETE:
            old = self._tables.remove(type(item), item.id)
            if isinstance(old, Service) and isinstance(item, Service):
                return Event(change.kind, changed(old, changed_by=item.changed_by), old)
            return Event(change.kind, old if old is not None else item, old)
        if isinstance(item, Cluster) and item.is_of_newer_version:
            # This version would lose the new fields of later entries.
            raise FailedPrecondition("a newer version of pyswarm wrote this log: install that version again")
        before = self._tables.get(type(item), item.id)
        item = with_omitted_data(item, before)
        created_at = before.meta.created_at if before is not None else now
        meta = before.meta if before and self._keeps_meta(item, before) else _meta(index, created_at, now)
        stamped = changed(item, meta=meta)
        return Event(change.kind, stamped, self._tables.put(stamped))

    def _keeps_meta(self, item: StoreObject, before: StoreObject) -> bool:
        """Return whether the object keeps its version and time. A migration changes only how it is stored."""
        is_migration = self.cluster is not None and self.cluster.migrating_from > 0
        return is_migration or _is_report(item, before) or self._is_group_progress(item, before)

    def _is_group_progress(self, item: StoreObject, before: StoreObject) -> bool:
        """Return whether only the progress of an update has changed, for a sidecar or a service with sidecars.

        Such a change keeps the version, because Docker's client reads all versions before it updates the first member.
        """
        if (
            not (isinstance(item, Service) and isinstance(before, Service))
            or item.update_status == before.update_status
        ):
            return False
        is_member = SIDECAR_OF in item.spec.labels or self.find(Service, "main", item.spec.name.lower())
        if not is_member:
            return False
        former = changed(item, meta=before.meta, update_status=before.update_status, spec_version=before.spec_version)
        return former == before

    def _notify(self, commit: Commit) -> None:
        for watcher in tuple(self._watchers):
            watcher(commit)


def _is_report(item: StoreObject, before: StoreObject) -> bool:
    """Return whether only a node's report on its volumes has changed, a service's progress, or the cluster's time.

    Such a change keeps the version. These changes are frequent, and would make users' updates fail as out of sequence.
    """
    if isinstance(item, Service) and isinstance(before, Service):
        return _is_progress(item, before)
    if isinstance(item, Cluster) and isinstance(before, Cluster):
        return item.time != before.time and changed(item, meta=before.meta, time=before.time) == before
    if not (isinstance(item, Node) and isinstance(before, Node)) or item.volumes == before.volumes:
        return False
    return changed(item, meta=before.meta, volumes=before.volumes) == before


def _is_progress(item: Service, before: Service) -> bool:
    """Return whether only a trial's progress has changed, a cron job's runs, or the replicas by autoscaling."""
    own: dict[str, object] = {}
    if item.trial != before.trial:
        own.update(trial=before.trial)
    if item.cron != before.cron:
        own.update(cron=before.cron, job_status=before.job_status)
    if item.autoscale != before.autoscale:
        own.update(autoscale=before.autoscale, spec=replace(item.spec, replicas=before.spec.replicas))
    return bool(own) and changed(item, meta=before.meta, **own) == before
