"""The leader's controller for releases. It also removes expired stacks, and what old releases need not keep."""

from collections.abc import Sequence

from core.clock import MILLISECOND, SECOND
from core.ids import IdSource
from core.model import Cluster, Release, Service, Task
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, KEPT_RECORDS
from manager.control.releases.expiry import remove_expired
from manager.control.releases.steps import Routing, advance
from manager.queries.releases import active_release, expiry_of, last_change, releases_of, restorable, services_of
from manager.state.store import PENDING, Event, EventKind, Transaction, View

LEADER_GRACE = 60 * SECOND
"""A new leader lets no release or stack reach a time limit within this time (ns): nodes must reconnect first."""
KEPT_AFTER_REMOVAL = 60 * SECOND
"""How long (ns) releases outlive their stack's last service, so that waiting clients can read their results."""
_PERIOD = SECOND // 2
"""The time (ns) between two checks of an active release without events. Findings also change with time."""
_REMOVAL_PERIOD = 10 * SECOND
"""The time (ns) between two checks of a stack with a ttl of which only volumes are left."""


class ReleaseSupervisor:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource, routing: Routing) -> None:
        self._ids = ids
        self._routing = routing
        self._started_at = 0
        self._due: dict[str, int] = {}
        """Maps stacks to the times of their next checks."""
        self._earliest: dict[str, int] = {}
        """Maps the stacks with an active release to the time before which no event causes a check."""
        self._empty_since: dict[str, int] = {}
        self._paused_until = 0

    def start(self, tx: Transaction, now: int) -> int | None:
        self._started_at = now
        self._due = {release.stack: now for release in tx.all(Release)}
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            for stack in self._stacks_of(tx, event):
                time = now if isinstance(event.object, Release) else self._earliest.get(stack, now)
                self._due[stack] = min(time, self._due.get(stack, time))
        for stack in [stack for stack, time in self._due.items() if time <= now]:
            if now < self._paused_until <= now + MILLISECOND:
                break
            del self._due[stack]
            self._check(tx, stack, now)
        return max(min(self._due.values()), self._paused_until) if self._due else None

    def _stacks_of(self, view: View, event: Event) -> Sequence[str]:
        item = event.object
        if isinstance(item, Release):
            return [item.stack]
        if isinstance(item, Cluster) and isinstance(event.old, Cluster) and event.old.spec != item.spec:
            return [release.stack for release in view.all(Release)]
        service = view.service(item.service_id) if self._earliest and isinstance(item, Task) else item
        if not isinstance(service, Service) or (stack := service.spec.labels.get(STACK)) is None:
            return ()
        may_be_empty = event.kind is EventKind.DELETE or stack in self._empty_since
        return [stack] if stack in self._earliest or (may_be_empty and service is item) else ()

    def _check(self, tx: Transaction, stack: str, now: int) -> None:
        self._earliest.pop(stack, None)
        expiry, grace_end = expiry_of(tx, stack), self._started_at + LEADER_GRACE
        if expiry is not None and now >= max(expiry.at, grace_end):
            remove_expired(tx, stack, expiry, self._ids, now)
            expiry = expiry_of(tx, stack)
        if advance(tx, stack, self._ids, self._routing, now, may_expire=now >= grace_end):
            self._due[stack] = self._paused_until = now + MILLISECOND  # the next step gets a log entry of its own
        _tidy(tx, stack, now)
        services = services_of(tx, stack).values()
        empty_since = self._empty_since.pop(stack, now)
        if active_release(tx, stack) is not None:
            # A check reads all tasks of the stack, so large stacks are checked less often.
            pause = sum(10 + len(tx.slots(service.id)) // 2 for service in services) * MILLISECOND
            self._earliest[stack] = now + pause
            self._due.setdefault(stack, now + max(_PERIOD, pause))
        elif expiry is not None:
            due = max(expiry.at, grace_end)  # without services, the expiry also ends when a user deletes the volumes
            self._due.setdefault(stack, due if services and due > now else now + _REMOVAL_PERIOD)
        elif not services and (releases := releases_of(tx, stack)):
            if now < empty_since + KEPT_AFTER_REMOVAL:
                self._empty_since[stack] = empty_since
                self._due[stack] = empty_since + KEPT_AFTER_REMOVAL
            else:
                for release in releases:
                    tx.delete(Release, release.id)


def _tidy(tx: Transaction, stack: str, now: int) -> None:
    """Drop the specs that no rollback needs, and delete the oldest records."""
    releases = releases_of(tx, stack)
    needed = {item.id for item in filter(None, (*releases[:1], last_change(releases), *restorable(tx, releases)))}
    if releases and releases[0].state in ACTIVE and (former := last_change(releases[1:])) is not None:
        needed.add(former.id)  # it is the last change again after a revert
    # A long series of failures must not displace the releases that a rollback can restore.
    surplus = [item for item in releases if item.id not in needed][max(0, KEPT_RECORDS - len(needed)) :]
    for release in releases:
        if release in surplus:
            tx.delete(Release, release.id)
        elif release.has_specs and release.id not in needed:
            ended_at = now if release.meta.version == PENDING else release.meta.updated_at
            tx.change(
                release, ended_at=release.ended_at or ended_at, specs=b"", has_specs=False, pins=(), earlier_pins=()
            )
