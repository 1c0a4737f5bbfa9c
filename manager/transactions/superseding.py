"""Records in a release what others do to its services, and ends it if they change them."""

from dataclasses import replace

from core.limits import MANY_SERVICES
from core.model import Expiry, Release, ReleaseCause, ReleaseRequest, RemovedService, Service, ServiceSpec, UpdateState
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, Cause, Revert, State
from manager.orchestrator.update_status import HALTED, state_of
from manager.rules.releases import (
    active_release,
    changed_services,
    has_mark,
    has_same_settings,
    is_first,
    is_past_watch,
    newest_release,
    services_of,
)
from manager.rules.variables import deployed_releases
from manager.state.store import Transaction

_MAX_REMOVED = 100
"""The number of removed services that a release records."""


def supersede(tx: Transaction, release: Release, cause: ReleaseCause) -> None:
    """End an active release without a revert. One that has failed before keeps its cause."""
    if is_past_watch(release):
        end_passed(tx, release)
    elif release.cause is None:
        tx.change(release, state=State.SUPERSEDED, cause=cause)
    else:
        tx.change(release, state=State.SUPERSEDED, revert_cause=cause)


def end_passed(tx: Transaction, release: Release) -> None:
    """End a release that has not failed."""
    change = next(iter(release.watch.changes), None) if release.watch else None
    tx.change(release, state=State.SUPERSEDED if change else State.SUCCEEDED, cause=change)


def set_expiry(tx: Transaction, stack: str, expiry: Expiry | None) -> None:
    """Store the expiry in the stack's newest release, if it has one."""
    release = newest_release(tx, stack)
    if release is not None and release.expiry != expiry:
        tx.change(release, expiry=expiry, ended_at=_end_of(release))


def note_unchanged(tx: Transaction, request: ReleaseRequest, may_stop_first: tuple[str, ...]) -> None:
    """Store in the stack's newest release what the equal specs of a later request do not show.

    These are the services without an order in their files, and the inputs if they lead to the whole stack.
    """
    release = newest_release(tx, request.stack)
    if release is None:
        return
    options = replace(release.options, may_stop_first=may_stop_first)
    is_whole = len(request.services) == len(services_of(tx, request.stack))
    if is_whole and release.state == State.SUCCEEDED:
        options = replace(options, inputs=request.options.inputs or options.inputs)
    if options != release.options:
        tx.change(release, options=options, ended_at=_end_of(release))
    _note_variables(tx, request)


def _note_variables(tx: Transaction, request: ReleaseRequest) -> None:
    """Store that the request's variables lead to the deployed specs, also after a revert or beside other services."""
    given = request.options.inputs
    release = next(deployed_releases(tx, request.stack), None)
    if given is None or not given.variable_digests or release is None:
        return
    inputs = replace(release.options.inputs or given, variable_digests=given.variable_digests)
    if inputs != release.options.inputs:
        tx.change(release, options=replace(release.options, inputs=inputs), ended_at=_end_of(release))


def note_removal(tx: Transaction, service: Service) -> None:
    """Store a removed service's id and addresses in the newest release of its stack, if there is one."""
    release = newest_release(tx, service.spec.labels.get(STACK, ""))
    if release is None:
        return
    is_full = release.state not in ACTIVE and len(release.removed) == _MAX_REMOVED
    if is_full and len(release.services) > MANY_SERVICES:
        return  # `stack rm` would write the large release once for each of its services
    record = RemovedService(service.spec.name, service.id, service.endpoint.virtual_ips)
    others = [item for item in release.removed if item.name != record.name]
    tx.change(release, removed=(record, *others)[:_MAX_REMOVED], ended_at=_end_of(release))


def _end_of(release: Release) -> int:
    """Return the value of `ended_at` that keeps the release's end through a further change."""
    if release.state in ACTIVE:
        return 0
    return release.ended_at or release.meta.updated_at


def note_change(tx: Transaction, before: Service | None, after: Service | None, by: str) -> None:
    """End the active release if a user has just changed one of its services in `tx`.

    Scaling is no such change, and leaves the release's update as it is. An update of an unproved version ends the
    release only after its watch.
    """
    service = after or before
    assert service is not None
    stack, name = service.spec.labels.get(STACK, ""), service.spec.name
    release = active_release(tx, stack)
    if before is None and release is None and len(services_of(tx, stack)) == 1:
        set_expiry(tx, stack, None)  # a new stack must not inherit the ttl of a removed one
    if before and after and before.job_status == after.job_status and has_same_settings(before.spec, after.spec):
        is_released = release is not None and before.release is not None and before.release.id == release.id
        if is_released and before.trial is None and state_of(before) not in HALTED:
            tx.change(after, update_status=before.update_status, previous_spec=_scaled(before, after))
        return
    cause = ReleaseCause(Cause.CHANGED, f"{by or 'a user'} has {'changed' if after else 'removed'} the service", name)
    if release is not None and release.watch is not None and after is not None and _stays_judged(release, after):
        others = (change for change in release.watch.changes if change.service != name)
        tx.change(release, watch=replace(release.watch, changes=(cause, *others)))
        return
    if after is not None and after.release is not None:
        tx.change(after, release=None)
    members = () if release is None else release.services if after is None else changed_services(release)
    if release is not None and is_past_watch(release):
        # Only removals are left, and those of other services must still happen.
        members = [member for member in members if member.is_removed_last and after is not None]
    if release is not None and any(member.name == name for member in members):
        supersede(tx, release, cause)


def _stays_judged(release: Release, service: Service) -> bool:
    """Return whether the service has been updated on top of a version that the release may still revert."""
    if is_past_watch(release) or release.options.revert == Revert.NEVER or is_first(release):
        return False
    if release.state != State.RUNNING or service.release is None or service.release.is_one_shot:
        return False
    is_rollback = state_of(service) is UpdateState.ROLLBACK_STARTED
    return has_mark(release, service) and not is_rollback


def _scaled(before: Service, after: Service) -> ServiceSpec | None:
    """Return the previous spec of `before`, with the count of `after` if that has changed."""
    previous, replicas = before.previous_spec, after.spec.replicas
    return replace(previous, replicas=replicas) if previous and replicas != before.spec.replicas else previous
