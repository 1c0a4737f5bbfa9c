"""Streams each change of the store once to every watcher, in the order of the log."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from itertools import batched

from core.errors import InvalidArgument, Unavailable
from core.model import Service, Task
from manager.rules.sidecars import is_sidecar
from manager.state.store import Commit, Kind, Store
from manager.streams.watch.history import Changes, History
from manager.streams.watch.selector import Selector

_SMALL_CLUSTER = 2_000
"""With up to this number of nodes and tasks, the history is compressed, and saved in snapshots. Larger clusters need
the CPU time more."""
_ENTRIES_AT_ONCE = 64
"""The number of past log entries to read before other tasks of the event loop may run."""


class Watches:
    """Serves all watchers of one manager's store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._history = History(store.index)
        self._waiting: set[asyncio.Event] = set()
        self._closed = False
        self._unwatch = store.watch(self._take)

    def close(self) -> None:
        """End every watch with Unavailable."""
        self._closed = True
        self._unwatch()
        self._wake()

    async def changes_since(self, selectors: Sequence[Selector], since: int) -> tuple[list[Changes], int]:
        """Return the kept changes since the time `since` (ns), and the version to pass to `follow` as `after`."""
        version = self._history.version
        kept = self._history.since(since, _kinds(selectors))
        found: list[Changes] = []
        for batch in batched(kept, _ENTRIES_AT_ONCE, strict=False):
            found += _selected(batch, selectors)
            await asyncio.sleep(0)
        return found, version

    def complete_since(self, selectors: Sequence[Selector]) -> int:
        """Return the earliest `since` (ns) for which `changes_since` returns all changes."""
        return self._history.complete_since(_kinds(selectors), with_runs=any(map(self._may_match_runs, selectors)))

    def _may_match_runs(self, selector: Selector) -> bool:
        """Return whether the selector may match changes by the runs of a cron job."""
        if selector.kinds.isdisjoint((Service, Task)):
            return False
        service = self._store.service(selector.service_id or selector.id)
        return service is None or service.cron is not None or is_sidecar(service)

    def follow(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes]:
        """Yield the changes that match one of `selectors` and are newer than version `after`.

        Without `after`, yield only changes from now on.

        Raises InvalidArgument at once for a version that does not exist yet. The stream raises VersionLost if requested
        changes are no longer kept, and Unavailable when the manager stops.
        """
        newest = self._history.version
        if after is not None and after > newest:
            raise InvalidArgument(f"cannot resume after version {after}: the newest version is {newest}")
        return self._follow(selectors, newest if after is None else after)

    async def _follow(self, selectors: Sequence[Selector], version: int) -> AsyncGenerator[Changes]:
        kinds, changed = _kinds(selectors), asyncio.Event()
        self._waiting.add(changed)
        try:
            while not self._closed:
                changed.clear()
                found, version = self._history.after(version, kinds), self._history.version
                for changes in _selected(found, selectors):
                    yield changes
                await changed.wait()
            raise Unavailable("this manager has stopped; connect to another manager")
        finally:
            self._waiting.discard(changed)

    def frozen_history(self) -> Iterator[bytes]:
        """Return the records for a snapshot. A large cluster has none."""
        return self._history.freeze() if self._is_small_cluster() else iter(())

    def _is_small_cluster(self) -> bool:
        return sum(self._store.size()) <= _SMALL_CLUSTER

    def _take(self, commit: Commit) -> None:
        self._history.take(commit)
        if self._is_small_cluster():
            self._history.compress()
        self._wake()

    def _wake(self) -> None:
        for changed in self._waiting:
            changed.set()


class StoreWithHistory:
    """A state machine for Raft whose snapshots also contain the history, so that it outlives a restart."""

    def __init__(self, store: Store, watches: Watches) -> None:
        self._store = store
        self._watches = watches
        self.apply = store.apply
        self.thaw = store.thaw

    def freeze(self) -> Callable[[], Iterator[bytes]]:
        return self._store.freeze(self._watches.frozen_history())


def _kinds(selectors: Sequence[Selector]) -> frozenset[Kind]:
    return frozenset[Kind]().union(*(selector.kinds for selector in selectors))


def _selected(found: Sequence[Changes], selectors: Sequence[Selector]) -> list[Changes]:
    chosen = (
        (changes, tuple(event for event in changes.events if any(s.matches(event) for s in selectors)))
        for changes in found
    )
    return [Changes(changes.version, changes.at, events) for changes, events in chosen if events]
