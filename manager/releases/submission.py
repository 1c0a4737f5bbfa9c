"""Transactions that check and store a new release, with its networks, secrets and configs."""

from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256
from typing import NamedTuple

from core.codec import dump
from core.docker.images import DEFAULT_TAG, is_cluster_image, split_reference
from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.ids import IdSource
from core.limits import MANY_SERVICES
from core.model import (
    Config,
    Endpoint,
    Image,
    ImageSpec,
    NetworkSpec,
    Release,
    ReleaseCause,
    ReleasedObject,
    ReleaseRequest,
    ReleaseResult,
    Secret,
    SecretOrConfigSpec,
)
from core.model.secrets_and_configs import kind_of, noun_of
from core.settings.labels import STACK
from core.settings.releases import Action, Cause, Outcome, Revert, State
from core.settings.stacks import has_prefix
from core.units import format_size
from manager.images.catalog import find_image
from manager.releases.backups import advance_backups
from manager.releases.expiry import next_expiry
from manager.releases.logins import only_repeats, store_logins
from manager.releases.one_shots import busy_one_shots, halt_one_shots
from manager.releases.plan.outages import with_announcements
from manager.releases.plan.release import about_service, plan_release
from manager.releases.renames import check_handovers
from manager.releases.steps import finish_early, send
from manager.routing.certificates.secret_checks import check_new_version, check_own_certificates, uses_of
from manager.routing.route_checks import SpecChange, check_routes
from manager.rules.releases import (
    active_release,
    changed_services,
    expiry_of,
    is_past_watch,
    is_same_spec,
    releases_of,
    services_of,
    unpacked,
)
from manager.rules.smoke_tests import pending_tests
from manager.scheduler.memory import MemoryUse
from manager.state.store import Transaction, View
from manager.storage.target_secrets import check_target_secret
from manager.teams import policy
from manager.teams.quota import within_quota
from manager.transactions import secrets_and_configs
from manager.transactions.networks import create_network
from manager.transactions.references import version_with
from manager.transactions.superseding import note_unchanged, set_expiry, supersede
from manager.validation import validate_network_spec, validate_secret_or_config_spec

_MAX_OPTIONS = 16 << 10
_LARGE_SPECS = 1 << 20
"""In bytes."""


class StackSize(NamedTuple):
    services: int
    specs: int
    """The bytes of its services, and of the request's networks, secrets and configs."""

    @property
    def is_large(self) -> bool:
        """Whether its release takes too long to plan on the event loop."""
        return self.services > MANY_SERVICES or self.specs > _LARGE_SPECS


def size_after(view: View, request: ReleaseRequest) -> StackSize:
    """Return the stack's size after a deployment. For other requests, return its present size."""
    present = services_of(view, request.stack)
    staying = {} if request.prune else {name: present[name].spec for name in present.keys() - set(request.removed)}
    services = staying | {item.spec.name: item.spec for item in request.services}
    specs = (*services.values(), *request.networks, *_files(request))
    return StackSize(len(services), sum(len(dump(spec)) for spec in specs))


def check_release(
    tx: Transaction, release_id: str, request: ReleaseRequest, ids: IdSource, now: int, memory: MemoryUse
) -> ReleaseResult:
    """Raise the error that any step of the release would have. Return the result of `submit_release`, with outages.

    `tx` belongs to a copy of the store.
    """
    if request.options.revert not in list(Revert):
        raise InvalidArgument(f"invalid revert {request.options.revert!r}: use {', '.join(Revert)}")
    if len(dump(replace(request.options, may_stop_first=(), keep_paused=(), inputs=None))) > _MAX_OPTIONS:
        raise InvalidArgument(f"a release's message and options can have {format_size(_MAX_OPTIONS)}: shorten them")
    if not (request.services or request.is_rollback or request.options.is_restart):
        raise InvalidArgument("a release needs at least one service")
    result = submit_release(tx, release_id, request, ids, now, memory)
    rotated = [item.name for item in result.objects if item.kind == noun_of(Secret)]
    release = result.release
    if release is not None and result.outcome == Outcome.CREATED:
        if release.watch is not None:
            result = with_announcements(tx, release, result)
        if release.backups:
            advance_backups(tx, release, ids, now)
        try:
            _try_services(tx, release, ids, now)
        except InvalidArgument as error:
            if not request.is_rollback:
                raise
            raise FailedPrecondition(
                f"cannot return to the earlier state of {request.stack}: {error.message}. Deploy the earlier files "
                "instead"
            ) from None
    check_own_certificates(tx, [route for _, route in uses_of(tx, rotated)], now)
    return result


def check_rollback_names(release: Release) -> None:
    """Raise FailedPrecondition if a rollback or restart changes a service that has only the stack's label."""
    for member in changed_services(release):
        if has_prefix(release.stack, member.name):
            continue
        if release.options.is_restart:
            raise FailedPrecondition(
                f"cannot restart {member.name}, because its name is outside the stack. Name the other services"
            )
        if release.is_rollback:
            raise FailedPrecondition(
                f"cannot return to the earlier state of {release.stack}, because the name of its service "
                f"{member.name} is outside the stack. Deploy the earlier files instead"
            )


def assume_images(tx: Transaction, request: ReleaseRequest, ids: IdSource) -> None:
    """Add the request's missing images to a copy of the store. A dry run comes before the builds and uploads."""
    for container in (item.spec.task.container for item in request.services):
        for reference in filter(is_cluster_image, (container.image, *(mount.files for mount in container.mounts))):
            try:
                find_image(tx, reference)
            except NotFound:
                name, tag, digest = split_reference(reference)
                digest = digest or f"sha256:{sha256(reference.encode()).hexdigest()}"
                tx.create(Image(ids(), spec=ImageSpec(name=name, digest=digest), tags=(tag or DEFAULT_TAG,)))


def submit_release(
    tx: Transaction,
    release_id: str,
    request: ReleaseRequest,
    ids: IdSource,
    now: int,
    memory: MemoryUse,
) -> ReleaseResult:
    """Store the request's objects and its release, unless nothing changes. No service gets its spec yet."""
    if (known := tx.get(Release, release_id)) is not None:
        if known.stack != request.stack:
            raise InvalidArgument(f"this request id was already used for release {known.name}: use a new id")
        return ReleaseResult(Outcome.JOINED, known, known.objects)
    others = [*(spec.name for spec in request.networks), *(spec.name for spec in _files(request))]
    policy.check_stack(tx, request.stack, [item.spec for item in request.services], others)
    with within_quota(tx, request.stack):  # an active release counts with its goal, so its steps need no check
        return _store_release(tx, release_id, request, ids, now, memory)


def _store_release(
    tx: Transaction,
    release_id: str,
    request: ReleaseRequest,
    ids: IdSource,
    now: int,
    memory: MemoryUse,
) -> ReleaseResult:
    stack = request.stack
    active = active_release(tx, stack)
    mark = tx.mark
    ending = active if active is not None and is_past_watch(active) else None
    if ending is not None:
        finish_early(tx, ending, ids, now)
        active = None
    expiry = expiry_of(tx, stack)
    if active is None and not services_of(tx, stack):
        for former in releases_of(tx, stack):  # of a stack that was removed just now
            tx.delete(Release, former.id)
    networks = [_store_network(tx, stack, spec, ids) for spec in request.networks]
    objects = tuple(filter(None, (*networks, *(_store_file(tx, spec, ids, now) for spec in _files(request)))))
    release = replace(plan_release(tx, request, memory), id=release_id, objects=objects)
    expiry = next_expiry(tx, request, expiry, unpacked(release.specs).wanted.values(), now)
    skipped = tuple(
        member.name for member in release.services if member.action == Action.SKIP and not member.smoke_test
    )
    logins = store_logins(tx, release)
    has_only_logins = bool(logins) and only_repeats(tx, release)
    if ending is not None and has_only_logins and not objects and _has_same_specs(release, ending):
        tx.rollback(mark)  # a new login must not end the release early
        active, logins = ending, store_logins(tx, release)
    if active is not None and _can_join(release, active):
        set_expiry(tx, stack, expiry)
        return ReleaseResult(Outcome.JOINED, active, objects + logins, skipped)
    if active is None and (not changed_services(release) or has_only_logins):
        set_expiry(tx, stack, expiry)
        note_unchanged(tx, request, release.options.may_stop_first)
        return ReleaseResult(Outcome.UNCHANGED, None, objects + logins, skipped)
    if active is not None:
        message = f"release {release.number} has superseded it"
        supersede(tx, active, ReleaseCause(Cause.SUPERSEDED, message, release=release.number))
    halt_one_shots(tx, stack)
    release = replace(release, expiry=expiry, state=State.WAITING if busy_one_shots(tx, stack) else State.RUNNING)
    tx.create(release)
    return ReleaseResult(Outcome.CREATED, release, objects, skipped)


def _store_file(tx: Transaction, spec: SecretOrConfigSpec, ids: IdSource, now: int) -> ReleasedObject | None:
    """Create a secret or config, or give its name to a version with this data. Return None if its data is unchanged."""
    kind = kind_of(spec)
    validate_secret_or_config_spec(spec)
    known: Secret | Config | None = tx.named(kind, spec.name)
    if known is not None and known.spec.data == spec.data:
        return None
    new_id = ids()
    if known is None:
        secrets_and_configs.create(tx, new_id, spec)
    else:
        if isinstance(known, Secret):
            check_new_version(tx, known.id, spec.data, now, is_deployment=True)
            check_target_secret(tx, known, spec.data)
        if (used := version_with(tx, known, spec.data)) is None:
            secrets_and_configs.add_version(tx, kind, known.id, spec.data, new_id, keep_services=True)
        else:  # a copy would restart its services
            new_id = used.id
            tx.update(replace(known, superseded_by=new_id))
            tx.update(replace(used, superseded_by="", revision=known.revision + 1))
    return ReleasedObject(noun_of(kind), spec.name, new_id, is_new=known is None)


def _files(request: ReleaseRequest) -> Sequence[SecretOrConfigSpec]:
    return [*request.secrets, *request.configs]


def _store_network(tx: Transaction, stack: str, spec: NetworkSpec, ids: IdSource) -> ReleasedObject | None:
    known = tx.network_by_name(spec.name)
    if known is not None and known.spec.labels.get(STACK) == stack:
        return None
    validate_network_spec(spec)
    create_network(tx, new_id := ids(), spec)
    return ReleasedObject("network", spec.name, new_id, is_new=True)


def _can_join(release: Release, active: Release) -> bool:
    cuts_tests_short = release.options.skips_tests and bool(pending_tests(active))
    return active.state != State.REVERTING and not cuts_tests_short and _has_same_specs(release, active)


def _has_same_specs(release: Release, other: Release) -> bool:
    own, others = unpacked(release.specs).wanted, unpacked(other.specs).wanted
    return all(is_same_spec(own.get(name), others.get(name)) for name in own.keys() | others.keys())


def _try_services(tx: Transaction, release: Release, ids: IdSource, now: int) -> None:
    before = services_of(tx, release.stack)
    for member in changed_services(release):
        with about_service(member.name):
            send(tx, release, member, before.get(member.name), ids, now)
        if (service := tx.service_by_name(member.name)) is not None:
            tx.change(service, endpoint=Endpoint())  # the allocator would release its former ports
    after = services_of(tx, release.stack)
    former_specs = {name: service.spec for name, service in before.items()}
    names = [member.name for member in changed_services(release) if member.name in after]
    check_routes(tx, [SpecChange(after[name].spec, former_specs.get(name)) for name in names], now)
    for name in names:
        with about_service(name):
            check_handovers(tx, after[name])
