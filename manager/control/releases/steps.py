"""Carries out a release: gives the services their specs, and ends or reverts it."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from core.clock import SECOND
from core.codec import dump
from core.docker.images import is_cluster_image
from core.errors import FailedPrecondition, PyswarmError
from core.ids import IdSource
from core.model import Release, ReleaseCause, ReleasedService, ReleaseMark, Service, ServiceSpec, TaskState
from core.model.traffic import RoutingStatus
from core.settings.releases import Action, Cause, Progress, Revert, Spared, State
from manager.control.kinds import writes_of
from manager.control.releases.backups import BackupFailed, advance_backups
from manager.control.releases.one_shots import busy_one_shots, halt_one_shots, is_busy
from manager.control.releases.planning import with_credentials
from manager.control.releases.progress import Judge, Verdict, is_past_timeout, needs_revert, stalled
from manager.control.services import add_service, delete_service, restore_spec, store_spec
from manager.images.catalog import with_pinned_image
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_status import HALTED, state_of
from manager.queries.bindings import exclusive_volumes
from manager.queries.releases import (
    active_release,
    changed_services,
    is_first,
    is_same_spec,
    pending_backups,
    services_of,
    target_of,
    unpacked,
)
from manager.queries.tasks import is_live, replaces_tasks
from manager.queries.teams import team_of
from manager.state.store import KINDS, PENDING, Transaction, View

PROGRESS_LIMIT = 600 * SECOND
_MAX_SENT = 64 << 10
"""One step ends after specs of this size (bytes). An entry of the Raft log has each of them up to three times."""

Routing = Callable[[Sequence[str]], RoutingStatus]
"""Returns what the routers have reported about the services with these ids."""


def advance(tx: Transaction, stack: str, ids: IdSource, routing: Routing, now: int, may_expire: bool) -> bool:
    """Take the next step of the stack's active release. Return whether another step may be possible at once.

    Without `may_expire`, time limits do not count yet.
    """
    if (release := active_release(tx, stack)) is None:
        return False
    if release.state == State.WAITING and not busy_one_shots(tx, stack):
        release = tx.change(release, state=State.RUNNING)
    if pending_backups(release) and _back_up(tx, release, ids, now):
        return True
    service_ids = [service.id for service in services_of(tx, stack).values()]
    verdicts = Judge(tx, release, routing(service_ids), now).verdicts()
    is_revert = release.state == State.REVERTING
    if is_revert:
        verdicts = {member.name: verdicts[member.name] for member in changed_services(release) if not member.spared}
    cause = next((verdict.cause for verdict in verdicts.values() if verdict.cause), None)
    if release.state != State.WAITING and (is_revert or cause is None):
        mark = tx.mark
        cause = _send_due(tx, release, verdicts, ids, now) or cause
        if tx.mark > mark and (is_revert or cause is None):
            return True
        ends = (Progress.DONE, Progress.REVERTED, Progress.UNTOUCHED)
        if all(verdict.progress in ends for verdict in verdicts.values()):
            _finish(tx, release)
            return False
    if (cause := cause or (_expired(tx, release, verdicts, now) if may_expire else None)) is None:
        return False
    if is_revert:
        tx.change(release, state=State.FAILED, revert_cause=cause)
    else:
        _fail(tx, release, cause)
    return True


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
    if release.state != State.REVERTING:
        if release.options.revert == Revert.NEVER:
            release = replace(release, options=replace(release.options, revert=Revert.DEFAULT))
        _fail(tx, release, ReleaseCause(Cause.CANCELLED, f"the release was cancelled by {by or 'a user'}"))
    halt_one_shots(tx, stack, stops_running=True)
    return release.id


def send(
    tx: Transaction, release: Release, member: ReleasedService, service: Service | None, ids: IdSource, now: int
) -> None:
    """Give a service its spec, or remove it. Raise the errors of manager.control.services."""
    is_revert, spec = release.state == State.REVERTING, target_of(release, member, service)
    by = f"the cluster (revert of release {release.number})"
    by = by if is_revert else f"{release.options.by} (release {release.number})".lstrip()
    if spec is None:
        if service is not None:
            delete_service(tx, service, by)
        return
    spec, is_return = with_pinned_image(tx, spec), is_revert or release.is_rollback
    if service is None:
        add_service(tx, service_id := ids(), spec, now, by, with_stack=True)
    else:
        service_id = service.id
        spec = with_credentials(spec, current=service.spec, view=tx) if is_revert else spec
        reruns = member.is_one_shot and _must_run_again(tx, service, spec)
        spec = replace(spec, task=replace(spec.task, force_update=service.spec.task.force_update + reruns))
        if not is_return or member.is_one_shot:
            store_spec(tx, service, spec, now, by, with_stack=True)
        elif not is_same_spec(spec, service.spec) or state_of(service) in HALTED:
            restore_spec(tx, service, spec, now, by, with_stack=True)
    stored = tx.service(service_id)
    assert stored is not None
    mark = ReleaseMark(release.id, release.number, now, is_revert, member.is_one_shot)
    # A service that returns has run before, and its migration may have been replaced by one that fails.
    tx.change(stored, release=mark, wait_reason="" if is_return and service is None else stored.wait_reason)


def _must_run_again(view: View, service: Service, spec: ServiceSpec) -> bool:
    """Return whether a one-shot service needs a forced update. Without one, a task of an earlier run could count."""
    if spec.mode.is_job:
        return False
    return replaces_tasks(replace(service.spec.task, force_update=spec.task.force_update), spec.task) or not (
        has_completed(view, service) or is_busy(view, service)
    )


def _send_due(
    tx: Transaction, release: Release, verdicts: dict[str, Verdict], ids: IdSource, now: int
) -> ReleaseCause | None:
    """Send the services that wait for nothing. Return the first refusal; a revert continues after it."""
    services, size, refusal = services_of(tx, release.stack), 0, None
    for member in changed_services(release):
        verdict, mark = verdicts.get(member.name), tx.mark
        if verdict is None or verdict.progress is not Progress.WAITING or verdict.waits_for:
            continue
        try:
            send(tx, release, member, services.get(member.name), ids, now)
        except PyswarmError as error:
            tx.rollback(mark)
            refusal = refusal or ReleaseCause(Cause.REFUSED, error.message, member.name)
            if release.state != State.REVERTING:
                break
        size += sum(len(dump(event.object)) for event in tx.events_since(mark)[-1:])
        if size > _MAX_SENT:
            break
    return refusal


def _expired(view: View, release: Release, verdicts: dict[str, Verdict], now: int) -> ReleaseCause | None:
    if release.meta.version == PENDING or not is_past_timeout(release, now):
        return None
    is_teams = team_of(view, release.stack) is not None
    timeout = 0 if release.state == State.REVERTING else release.options.timeout
    if timeout and release.options.revert != Revert.NEVER:  # without a revert, it ends only the client's wait
        return stalled(Cause.DEADLINE, timeout, verdicts, is_teams)
    last = max([release.meta.updated_at, *(verdict.active_until for verdict in verdicts.values())])
    is_late = release.state != State.WAITING and now >= last + PROGRESS_LIMIT
    return stalled(Cause.NO_PROGRESS, PROGRESS_LIMIT, verdicts, is_teams) if is_late else None


def _fail(tx: Transaction, release: Release, cause: ReleaseCause) -> None:
    if release.options.revert == Revert.NEVER:
        tx.change(release, state=State.FAILED, cause=cause)
        return
    release, services = replace(release, state=State.REVERTING, cause=cause), services_of(tx, release.stack)
    spared = {
        member.name: _why_spared(tx, release, member, services.get(member.name))
        for member in changed_services(release)
        if needs_revert(release, member, services.get(member.name))
    }
    tx.update(
        replace(release, services=tuple(replace(item, spared=spared.get(item.name, "")) for item in release.services))
    )
    if not is_first(release):
        halt_one_shots(tx, release.stack)


def _why_spared(view: View, release: Release, member: ReleasedService, service: Service | None) -> str:
    """Return why the revert leaves a changed service alone; empty if it does not."""
    is_forced = release.options.revert == Revert.ALWAYS
    if is_first(release):
        return "" if is_forced and member.action == Action.CREATE else Spared.FIRST_RELEASE
    earlier = unpacked(release.specs).earlier.get(member.name)
    if member.is_one_shot or member.had_completed:
        return Spared.ONE_SHOT
    if is_forced or service is None or earlier is None:
        return ""
    if member.name in release.options.keep_paused:
        return Spared.PAUSED
    is_cause = release.cause is not None and release.cause.service == member.name
    image, needed = service.spec.task.container.image, TaskState.RUNNING if is_cause else TaskState.STARTING
    tasks = (task for task in view.tasks_of_service(service.id) if task.spec.container.image == image)
    is_upgraded = image != earlier.task.container.image and not is_cluster_image(image)
    has_started = any(is_live(task) and task.status.state >= needed for task in tasks)
    return Spared.DATA if is_upgraded and has_started and exclusive_volumes(view, service) else ""


def _finish(tx: Transaction, release: Release) -> None:
    if release.cause is None:
        tx.change(release, state=State.SUCCEEDED)
        return
    stays_broken = any(
        member.spared == Spared.FIRST_RELEASE
        or (member.name == release.cause.service and member.spared in (Spared.PAUSED, Spared.DATA))
        for member in release.services
    )
    tx.change(release, state=State.FAILED if stays_broken else State.REVERTED)
    for item in release.objects if release.options.revert == Revert.ALWAYS else ():
        with suppress(PyswarmError):  # it is in use, or a user has removed it
            if item.is_new:
                writes_of(KINDS[item.kind]).remove(tx, item.id)
