"""The leader's controller for releases. It also removes expired stacks, and what old releases need not keep."""

from collections.abc import Sequence

from core.clock import MILLISECOND, SECOND
from core.ids import IdSource
from core.model import Cluster, Node, Release, Service, StoreObject, Task
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, KEPT_RECORDS, State
from manager.releases.expiry import remove_expired
from manager.releases.renames import end_handovers
from manager.releases.smoke_tests import admit_tasks
from manager.releases.steps import Leader, Routing, advance, end_unless_begun
from manager.releases.superseded import undo_unplaceable
from manager.releases.switch.decisions import undo_failed_switches
from manager.releases.switch.standby import end_standby
from manager.releases.switch.steps import reported_failure
from manager.releases.watch.excuses import Silences
from manager.releases.watch.recoveries import Recoveries
from manager.releases.watch.watches import Watches
from manager.routing.traffic import Traffic
from manager.rules.nodes import is_silent
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.releases import (
    active_release,
    expiry_of,
    last_change,
    newest_release,
    releases_of,
    removal_time,
    restorable,
    services_of,
    without_restarts,
)
from manager.rules.tasks import is_live
from manager.rules.unproved import awaits_proof
from manager.state.store import PENDING, Event, EventKind, Transaction, View

LEADER_GRACE = 60 * SECOND
"""A new leader lets no release or stack reach a time limit within this time (ns): nodes must reconnect first."""
KEPT_AFTER_REMOVAL = 60 * SECOND
"""How long (ns) releases outlive their stack's last service, so that waiting clients can read their results."""
_PERIOD = SECOND // 2
"""The time (ns) between two checks of an active release without events. Findings also change with time."""
_MAX_MARKED = 200
_REMOVAL_PERIOD = 10 * SECOND
"""The time (ns) between two checks of a stack with a ttl of which only volumes are left."""


class ReleaseSupervisor:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource, routing: Routing, traffic: Traffic) -> None:
        self._silences = Silences()
        self._watches = Watches(traffic, self._silences)
        self._recoveries = Recoveries(traffic)
        self._leader = Leader(ids, routing, self._watches)
        self._started_at = 0
        self._due: dict[str, int] = {}
        """Maps stacks to the times of their next checks."""
        self._earliest: dict[str, int] = {}
        """Maps the stacks with an active release to the time before which no event causes a check."""
        self._empty_since: dict[str, int] = {}
        self._with_handover: set[str] = set()
        """The stacks that have a passive service."""
        self._paused_until = 0
        self._outdated = OutdatedNodes()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._started_at = now
        self._outdated = OutdatedNodes.of(tx)
        self._due = {release.stack: now for release in tx.all(Release)}
        if any(release.state in ACTIVE for release in tx.all(Release)):
            self._silences.note_disturbance(now)  # the previous leader's node may be cut off
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.old, Node) and is_silent(event.old):
                self._silences.note(tx, event.old, now)
            for stack in self._stacks_of(tx, event):
                time = now if _is_urgent(event.object) else self._earliest.get(stack, now)
                self._due[stack] = min(time, self._due.get(stack, time))
        for stack in [stack for stack, time in self._due.items() if time <= now]:
            if now < self._paused_until <= now + MILLISECOND:
                break
            del self._due[stack]
            self._check(tx, stack, now)
        return max(min(self._due.values()), self._paused_until) if self._due else None

    def _stacks_of(self, view: View, event: Event) -> Sequence[str]:
        """Return the stacks that the event may concern."""
        item = event.object
        if isinstance(item, Release):
            return [item.stack]
        if isinstance(item, Cluster) and isinstance(event.old, Cluster) and event.old.spec != item.spec:
            return [release.stack for release in view.all(Release)]
        if isinstance(item, Task) and self._earliest:
            service = view.service(item.service_id)
            stack = service.spec.labels.get(STACK) if service else None
            return [stack] if stack in self._earliest else ()
        if not isinstance(item, Service) or STACK not in item.spec.labels:
            return ()
        stack = item.spec.labels[STACK]
        is_followed = stack in self._earliest or stack in self._empty_since or stack in self._with_handover
        is_followed |= _is_urgent(item) or _has_new_update_state(item, event.old)
        return [stack] if is_followed or event.kind is EventKind.DELETE else ()

    def _check(self, tx: Transaction, stack: str, now: int) -> None:
        self._earliest.pop(stack, None)
        grace_end = self._started_at + LEADER_GRACE
        expiry = expiry_of(tx, stack)
        if expiry is not None and not expiry.is_paused and now >= max(removal_time(tx, expiry), grace_end):
            remove_expired(tx, stack, expiry, self._leader.ids, now)
        if self._outdated.hold_up_stack(tx, stack):
            end_unless_begun(tx, stack, self._leader, self._outdated.awaited_upgrade, now)
        else:
            self._advance(tx, stack, now, may_expire=now >= grace_end)
        _tidy(tx, stack, now)
        self._plan_next_check(tx, stack, now)
        if (due := self._recoveries.check(tx, stack, now)) is not None:
            self._due[stack] = min(due, self._due.get(stack, due))

    def _advance(self, tx: Transaction, stack: str, now: int, may_expire: bool) -> None:
        may_go_on = advance(tx, stack, self._leader, now, may_expire)
        if (release := newest_release(tx, stack)) is not None and release.state not in ACTIVE:
            may_go_on |= admit_tasks(tx, release, {}, now)
        if _mark_proved(tx, stack) or may_go_on:
            self._paused_until = now + MILLISECOND  # the next step gets a log entry of its own
            self._due[stack] = self._paused_until
        undo_failed_switches(tx, stack, now)
        undo_unplaceable(tx, stack, now)
        end_standby(tx, stack)
        end_handovers(tx, stack)

    def _plan_next_check(self, tx: Transaction, stack: str, now: int) -> None:
        services = services_of(tx, stack).values()
        empty_since = self._empty_since.pop(stack, now)
        self._with_handover.discard(stack)
        if any(service.is_passive for service in services):
            self._with_handover.add(stack)
        if active_release(tx, stack) is not None:
            # A check reads all tasks of the stack, so large stacks are checked less often.
            pause = sum(10 + len(tx.slots(service.id)) // 2 for service in services) * MILLISECOND
            self._earliest[stack] = now + pause
            self._due.setdefault(stack, now + max(_PERIOD, pause))
            return
        self._watches.forget(stack)
        if expiry := expiry_of(tx, stack):
            due = max(removal_time(tx, expiry), self._started_at + LEADER_GRACE)
            if not services:  # the expiry also ends when a user deletes the volumes
                self._due.setdefault(stack, now + _REMOVAL_PERIOD)
            elif not expiry.is_paused:
                self._due.setdefault(stack, due if due > now else now + _REMOVAL_PERIOD)
        elif not services:
            self._delete_releases(tx, stack, empty_since, now)

    def _delete_releases(self, tx: Transaction, stack: str, empty_since: int, now: int) -> None:
        """Delete the releases of a stack without services, or plan this if they must stay for a while."""
        releases = releases_of(tx, stack)
        if releases and now < empty_since + KEPT_AFTER_REMOVAL:
            self._empty_since[stack] = empty_since
            self._due[stack] = empty_since + KEPT_AFTER_REMOVAL
            return
        for release in releases:
            tx.delete(Release, release.id)


def _is_urgent(item: StoreObject) -> bool:
    return isinstance(item, Release) or (isinstance(item, Service) and reported_failure(item) is not None)


def _has_new_update_state(service: Service, old: StoreObject | None) -> bool:
    """Return whether an update outside a release may have proved its tasks."""
    if service.release is not None or not isinstance(old, Service) or old.update_status is None:
        return False
    return service.update_status is None or service.update_status.state is not old.update_status.state


def _mark_proved(tx: Transaction, stack: str) -> bool:
    """Clear `Task.is_unproved` where it no longer holds, except in a revert. Return whether more tasks are left."""
    release = active_release(tx, stack)
    if release is not None and release.state == State.REVERTING:
        return False
    tasks = (task for service in services_of(tx, stack).values() for task in tx.tasks_of_service(service.id))
    proved = [task for task in tasks if task.is_unproved and is_live(task) and not awaits_proof(tx, task)]
    for task in proved[:_MAX_MARKED]:
        tx.change(task, is_unproved=False)
    return len(proved) > _MAX_MARKED


def _tidy(tx: Transaction, stack: str, now: int) -> None:
    """Drop the specs that no rollback needs, and delete the oldest records."""
    releases = releases_of(tx, stack)
    needed = _needed_ids(tx, releases)
    # A long series of failures must not displace the releases that a rollback can restore.
    others = [release for release in releases if release.id not in needed]
    kept = max(0, KEPT_RECORDS - len(needed))
    for release in others[kept:]:
        tx.delete(Release, release.id)
    for release in others[:kept]:
        if release.has_specs:
            changed_at = now if release.meta.version == PENDING else release.meta.updated_at
            ended_at = release.ended_at or changed_at
            tx.change(release, ended_at=ended_at, specs=b"", has_specs=False, pins=(), earlier_pins=())


def _needed_ids(view: View, releases: Sequence[Release]) -> set[str]:
    """Return the ids of those of a stack's releases whose specs must stay."""
    needed = [*releases[:1], *without_restarts(releases)[:1], last_change(releases), *restorable(view, releases)]
    if releases and releases[0].state in ACTIVE:
        needed.append(last_change(releases[1:]))  # it is the last change again after a revert
    return {release.id for release in needed if release is not None}
