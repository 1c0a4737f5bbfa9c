"""Carries out a release: gives the services their specs, and ends or reverts it."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from core.clock import SECOND
from core.codec import dump
from core.errors import FailedPrecondition, PyswarmError
from core.ids import IdSource
from core.limits import MANY_SERVICES
from core.model import Release, ReleaseCause, ReleasedService, ReleaseMark, Service, ServiceSpec
from core.model.traffic import RoutingStatus
from core.settings.releases import Cause, Progress, Revert, Spared, State
from core.units import format_duration
from manager.images.catalog import with_pinned_image
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_status import HALTED, author_of_revert, state_of
from manager.releases.backups import BackupFailed, advance_backups
from manager.releases.external import with_newest_external
from manager.releases.judge.release import Judge, stalled
from manager.releases.judge.rounds import Rounds
from manager.releases.judge.service import is_past_timeout
from manager.releases.one_shots import busy_one_shots, halt_one_shots, is_busy
from manager.releases.plan.release import with_credentials
from manager.releases.plan.services import method_of
from manager.releases.renames import hand_over, takes_over
from manager.releases.restarts import force_update_of, refill
from manager.releases.smoke_tests import admit_tasks, judge_tests
from manager.releases.sparing import stays_broken, with_returned, with_spared
from manager.releases.standing import READY, Standing
from manager.releases.stopping import start_stopped, stop_service
from manager.releases.switch.decisions import follow_method, give_room, switch_due
from manager.releases.switch.pools import move_pools
from manager.releases.switch.standby import plan_standby
from manager.releases.watch.watches import Watches, withdraw_names
from manager.rules.releases import (
    active_release,
    changed_services,
    has_mark,
    is_first,
    is_past_watch,
    is_same_spec,
    pending_backups,
    services_of,
    target_of,
)
from manager.rules.tasks import replaces_tasks
from manager.rules.teams import team_of
from manager.state.store import KINDS, PENDING, Transaction, View
from manager.transactions.services import add_service, delete_service, restore_spec, store_spec
from manager.transactions.stack_objects import remove_stack_object
from manager.transactions.superseding import end_passed

PROGRESS_LIMIT = 600 * SECOND
_ENDS = (Progress.DONE, Progress.REVERTED, Progress.UNTOUCHED)
_MAX_SENT = 64 << 10
"""One step ends after specs of this size (bytes). An entry of the Raft log has each of them up to three times."""

Routing = Callable[[Sequence[str]], RoutingStatus]
"""Returns what the routers have reported about the services with these ids."""


@dataclass(frozen=True, slots=True)
class Leader:
    """Holds the leader's state and services that the steps of a release use besides the store."""

    ids: IdSource
    routing: Routing
    watches: Watches | None = None
    """Only the controller has them, so no other caller ends a watch."""
    rounds: dict[str, Rounds] = field(default_factory=dict)
    """By the names of the stacks with a large active release."""


def advance(tx: Transaction, stack: str, leader: Leader, now: int, may_expire: bool) -> bool:
    """Take the next step of the stack's active release. Return whether another step may be possible at once.

    Without `may_expire`, time limits do not count yet.
    """
    release = active_release(tx, stack)
    if release is None or not is_large(release):
        leader.rounds.pop(stack, None)
        return release is not None and _advance(tx, release, leader, None, now, may_expire)
    rounds = leader.rounds.setdefault(stack, Rounds())
    rounds.begin_turn(release)
    if rounds.decode_some():
        return True
    may_go_on = _advance(tx, release, leader, rounds, now, may_expire)
    if active_release(tx, stack) is None:
        del leader.rounds[stack]
        return False
    return may_go_on or not rounds.is_complete


def end_unless_begun(tx: Transaction, stack: str, leader: Leader, obstacle: str, now: int) -> None:
    """End the stack's active release if it has changed no service yet, and was cancelled or is past its timeout.

    `obstacle` says why the release cannot go on.
    """
    release = active_release(tx, stack)
    if release is None or any(has_mark(release, service) for service in services_of(tx, stack).values()):
        return
    if release.state == State.REVERTING:
        advance(tx, stack, leader, now, may_expire=False)
    elif _deadline_of(release) and release.meta.version != PENDING and is_past_timeout(release, now):
        message = f"the release has not begun within {format_duration(release.options.timeout)}, because {obstacle}"
        _fail(tx, release, ReleaseCause(Cause.DEADLINE, message))


def is_large(release: Release) -> bool:
    """Return whether the release is judged in several turns. Only a `Leader` that lasts can advance it."""
    return len(changed_services(release)) > MANY_SERVICES


def _advance(
    tx: Transaction, release: Release, leader: Leader, rounds: Rounds | None, now: int, may_expire: bool
) -> bool:
    stack = release.stack
    if release.state == State.WAITING and not busy_one_shots(tx, stack):
        release = tx.change(release, state=State.RUNNING)
    routing = leader.routing([service.id for service in services_of(tx, stack).values()])
    if leader.watches is not None:
        release = leader.watches.store_counts_before(tx, release, now)
    if pending_backups(release) and _back_up(tx, release, leader.ids, now):
        return True
    standings = Judge(tx, release, routing, now, rounds).standings()
    cause = _first_cause(standings)
    if (cause is None or release.state == State.REVERTING) and admit_tasks(tx, release, standings, now):
        return True
    if release.state == State.REVERTING:
        return _advance_revert(tx, release, standings, leader.ids, now, may_expire)
    mark = tx.mark
    cause = cause or judge_tests(tx, release)
    if tx.mark > mark:
        return True
    if cause is None and leader.watches is not None and release.watch is not None and not release.watch.is_over:
        cause = leader.watches.judge(tx, release, standings, now)
    if cause is None and release.state == State.RUNNING:
        cause = _advance_running(tx, release, standings, leader, now)
    if cause is None and tx.mark == mark and may_expire and not is_past_watch(release):
        watched_until = leader.watches.planned_end(release) if leader.watches is not None else 0
        cause = _expired(tx, release, standings, now, watched_until)
    if cause is not None:
        _fail(tx, _stored(tx, release), cause)
    return tx.mark > mark and active_release(tx, stack) is not None


def _advance_running(
    tx: Transaction, release: Release, standings: Mapping[str, Standing], leader: Leader, now: int
) -> ReleaseCause | None:
    """Send the due services, or else watch the release, or else end it. Return the cause if it fails."""
    mark = tx.mark
    refusal = _send_due(tx, release, standings, leader.ids, now)
    if refusal is not None or tx.mark > mark:
        return refusal
    if release.watch is None or release.watch.is_over:
        if _have_ended(standings):
            _finish(tx, release)
        return None
    switch_due(tx, release, standings, now)
    hand_over(tx, release, [name for name, item in standings.items() if item.progress not in READY or item.waits_for])
    withdraw_names(tx, release, standings)
    move_pools(tx, release, standings, now)
    give_room(tx, _stored(tx, release), now)
    if tx.mark > mark or leader.watches is None:
        return None
    return leader.watches.end_if_over(tx, release, standings, now)


def _advance_revert(
    tx: Transaction, release: Release, standings: Mapping[str, Standing], ids: IdSource, now: int, may_expire: bool
) -> bool:
    awaited = [member.name for member in changed_services(release) if member.spared in ("", Spared.RETURNED)]
    standings = {name: standings[name] for name in awaited}
    mark = tx.mark
    refusal = _send_due(tx, release, standings, ids, now)
    if tx.mark > mark:
        return True
    if _have_ended(standings):
        _finish(tx, release)
        return False
    cause = refusal or _first_cause(standings)
    if cause is None and may_expire:
        cause = _expired(tx, release, standings, now)
    if cause is None:
        return False
    if _return_to_new_version(tx, release, cause, ids, now):
        return True
    tx.change(release, state=State.FAILED, revert_cause=cause)
    return False


def _return_to_new_version(tx: Transaction, release: Release, failure: ReleaseCause, ids: IdSource, now: int) -> bool:
    """Undo the revert of a service whose earlier version fails on its data. Return whether this was done."""
    changed = with_returned(tx, release, failure)
    if changed is None:
        return False
    mark = tx.mark
    tx.update(changed)
    forward = replace(changed, state=State.RUNNING)
    try:
        for member in changed.services:
            service = tx.service_by_name(member.name)
            if member.spared in (Spared.RETURNED, Spared.NEEDED) and not has_mark(release, service):
                send(tx, forward, member, service, ids, now)
    except PyswarmError:
        tx.rollback(mark)
        return False
    return True


def _first_cause(standings: Mapping[str, Standing]) -> ReleaseCause | None:
    return next((standing.cause for standing in standings.values() if standing.cause), None)


def _have_ended(standings: Mapping[str, Standing]) -> bool:
    return all(standing.progress in _ENDS for standing in standings.values())


def _stored(view: View, release: Release) -> Release:
    """Return the release as it is now. The removal of a service changes it."""
    stored = view.get(Release, release.id)
    assert stored is not None
    return stored


def _back_up(tx: Transaction, release: Release, ids: IdSource, now: int) -> bool:
    """Take the next step of the release's backups. Return whether the release has changed."""
    mark = tx.mark
    try:
        advance_backups(tx, release, ids, now)
    except BackupFailed as error:
        tx.rollback(mark)
        _fail(tx, release, ReleaseCause(Cause.BACKUP_FAILED, error.message))
    return tx.mark > mark


def cancel_release(tx: Transaction, stack: str, by: str) -> str:
    """Stop the running one-shot services of the stack's active release, and revert it. Return its id."""
    if (release := active_release(tx, stack)) is None:
        raise FailedPrecondition(f"no release of {stack} is in progress: see `pyswarm stack releases {stack}`")
    if is_past_watch(release):
        raise FailedPrecondition(
            f"release {release.number} has passed its watch, and only waits for its old tasks to stop. To undo it, run "
            f"`pyswarm stack rollback {stack}`"
        )
    if release.state != State.REVERTING:
        if release.options.revert == Revert.NEVER:
            release = replace(release, options=replace(release.options, revert=Revert.DEFAULT))
        _fail(tx, release, ReleaseCause(Cause.CANCELLED, f"the release was cancelled by {by or 'a user'}"))
    halt_one_shots(tx, stack, stops_running=True)
    return release.id


def finish_early(tx: Transaction, release: Release, ids: IdSource, now: int) -> None:
    """End a release that is past its watch. Remove services now, and let the old tasks stop by themselves."""
    for member in release.services:
        if member.is_removed_last:
            send(tx, release, member, tx.service_by_name(member.name), ids, now)
    end_passed(tx, _stored(tx, release))


def send(
    tx: Transaction, release: Release, member: ReleasedService, service: Service | None, ids: IdSource, now: int
) -> None:
    """Give a service its spec, or remove it. Raise the errors of manager.transactions.services."""
    is_revert = release.state == State.REVERTING
    spec = target_of(release, member, service)
    if spec is None:
        if service is not None:
            delete_service(tx, service, _author_of(release))
        return
    spec = with_pinned_image(tx, spec)
    if is_revert:
        spec = with_newest_external(tx, spec, since=release.meta.created_at)
    is_passive = not is_revert and takes_over(tx, release, spec, service)
    method = "" if is_revert else method_of(tx, release, member)
    if service is None:
        service_id = ids()
        add_service(tx, service_id, spec, now, _author_of(release), with_stack=True)
    else:
        service_id = service.id
        if not is_revert:
            plan_standby(tx, release, member, service)
        _update(tx, release, member, service, spec, now)
    stored = tx.service(service_id)
    assert stored is not None
    # A service that returns has run before, and its migration may have been replaced by one that fails.
    returns = service is None and (is_revert or release.is_rollback)
    stored = tx.change(
        stored,
        release=ReleaseMark(release.id, release.number, now, is_revert, member.is_one_shot),
        wait_reason="" if returns else stored.wait_reason,
        is_blocked=stored.is_blocked and not returns,
        is_passive=is_passive or stored.is_passive,
    )
    if service is not None and not is_revert:
        follow_method(tx, release, method, service, stored, now)
        if member.was_stopped:
            start_stopped(tx, [tx.service(service_id) or stored], _author_of(release), now)
        refill(tx, tx.service(service_id) or stored, ids, now)
    elif is_revert and member.was_stopped:
        stop_service(tx, stored, _author_of(release), now)


def _author_of(release: Release) -> str:
    if release.state == State.REVERTING:
        return author_of_revert(release.number)
    return f"{release.options.by} (release {release.number})".lstrip()


def _update(
    tx: Transaction, release: Release, member: ReleasedService, service: Service, spec: ServiceSpec, now: int
) -> None:
    is_revert = release.state == State.REVERTING
    spec = with_credentials(spec, current=service.spec, view=tx)  # the service has the newest login
    force_update = force_update_of(release, spec, service)
    is_due_again = bool(member.replaced_volumes) and not is_revert and not spec.mode.is_job
    if is_due_again or member.smoke_test or (member.is_one_shot and _must_run_again(tx, service, spec)):
        force_update += 1
    spec = replace(spec, task=replace(spec.task, force_update=force_update))
    is_return = is_revert or release.is_rollback
    is_forced = force_update != service.spec.task.force_update
    if not is_return or member.is_one_shot:
        store_spec(tx, service, spec, now, _author_of(release), with_stack=True)
    elif is_forced or not is_same_spec(spec, service.spec) or state_of(service) in HALTED:
        restore_spec(tx, service, spec, now, _author_of(release), with_stack=True)


def _must_run_again(view: View, service: Service, spec: ServiceSpec) -> bool:
    """Return whether a one-shot service needs a forced update. Without one, a task of an earlier run could count."""
    if spec.mode.is_job:
        return False
    if replaces_tasks(replace(service.spec.task, force_update=spec.task.force_update), spec.task):
        return True
    return not has_completed(view, service) and not is_busy(view, service)


def _send_due(
    tx: Transaction, release: Release, standings: Mapping[str, Standing], ids: IdSource, now: int
) -> ReleaseCause | None:
    """Send the services that wait for nothing. Return the first refusal; a revert continues after it."""
    services = services_of(tx, release.stack)
    size = 0
    refusal = None
    for member in changed_services(release):
        standing = standings.get(member.name)
        if standing is None or standing.progress is not Progress.WAITING or standing.waits_for:
            continue
        mark = tx.mark
        try:
            send(tx, release, member, services.get(member.name), ids, now)
        except PyswarmError as error:
            tx.rollback(mark)
            refusal = refusal or ReleaseCause(Cause.REFUSED, error.message, member.name)
            if release.state != State.REVERTING:
                break
        written = [event.object for event in tx.events_since(mark) if isinstance(event.object, Service)]
        if written:
            size += len(dump(written[-1]))
        if size > _MAX_SENT:
            break
    return refusal


def _expired(
    view: View, release: Release, standings: Mapping[str, Standing], now: int, watched_until: int = 0
) -> ReleaseCause | None:
    if release.meta.version == PENDING or not is_past_timeout(release, now):
        return None
    is_teams = team_of(view, release.stack) is not None
    if timeout := _deadline_of(release):
        return stalled(release, Cause.DEADLINE, timeout, standings, is_teams)
    last_progress = max(release.meta.updated_at, watched_until, *(item.active_until for item in standings.values()))
    if release.state == State.WAITING or now < last_progress + PROGRESS_LIMIT:
        return None
    return stalled(release, Cause.NO_PROGRESS, PROGRESS_LIMIT, standings, is_teams)


def _deadline_of(release: Release) -> int:
    """Return after how long (ns) the release fails; 0 for never. Without a revert, a timeout ends only the client."""
    has_deadline = release.state != State.REVERTING and release.options.revert != Revert.NEVER
    return release.options.timeout if has_deadline else 0


def _fail(tx: Transaction, release: Release, cause: ReleaseCause) -> None:
    if release.options.revert == Revert.NEVER:
        tx.change(release, state=State.FAILED, cause=cause)
        return
    release = replace(release, state=State.REVERTING, cause=cause)
    tx.update(with_spared(tx, release))
    if not is_first(release):
        halt_one_shots(tx, release.stack)


def _finish(tx: Transaction, release: Release) -> None:
    if release.cause is None:
        end_passed(tx, release)
        return
    is_broken = any(stays_broken(release, member) for member in release.services)
    tx.change(release, state=State.FAILED if is_broken else State.REVERTED)
    for item in release.objects if release.options.revert == Revert.ALWAYS else ():
        with suppress(PyswarmError):  # it is in use, or a user has removed it
            if item.is_new:
                remove_stack_object(tx, KINDS[item.kind], item.id)
