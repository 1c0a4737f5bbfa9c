"""Reads the stored releases of stacks, and says what they keep. manager.releases makes and runs them."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.docker.images import is_cluster_image
from core.model import Expiry, Image, Release, ReleasedService, Service, ServiceSpec, Volume
from core.settings.defaults import without_defaults
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, Action, State
from core.settings.service import settings_of, with_kept_replicas
from manager.rules.bindings import present
from manager.rules.cluster_time import deletion_time
from manager.rules.release_contents import index_of
from manager.rules.release_contents import unpacked as unpacked
from manager.state.store import View


def services_of(view: View, stack: str) -> dict[str, Service]:
    return {service.spec.name: service for service in view.find(Service, "stack", stack)}


def releases_of(view: View, stack: str) -> list[Release]:
    """Return the stack's releases, the newest first. Only the newest can be active."""
    return sorted(view.find(Release, "stack", stack), key=lambda release: -release.number)


def without_restarts(releases: Sequence[Release]) -> list[Release]:
    """Return the deployments and rollbacks. A restart is no version of its stack."""
    return [release for release in releases if not release.options.is_restart]


def newest_release(view: View, stack: str) -> Release | None:
    return next(iter(releases_of(view, stack)), None)


def active_release(view: View, stack: str) -> Release | None:
    newest = newest_release(view, stack)
    return newest if newest is not None and newest.state in ACTIVE else None


def is_past_watch(release: Release) -> bool:
    """Return whether the new version has passed its watch, so that the old tasks stop and nothing is reverted."""
    return release.watch is not None and release.watch.is_over


def former_address(view: View, service: Service, network_id: str) -> str:
    """Return the IPv4 address that the last removed service of this name had in the network; empty if unknown."""
    stack = service.spec.labels.get(STACK)
    for release in releases_of(view, stack) if stack else ():
        for former in release.removed:
            if former.name == service.spec.name:
                own = (item.address for item in former.virtual_ips if item.network_id == network_id)
                return next(own, "").partition("/")[0]
    return ""


def removal_time(view: View, expiry: Expiry) -> int:
    """Return when the leader removes the stack."""
    return deletion_time(view, expiry.at - expiry.ttl, expiry.ttl)


def expiry_of(view: View, stack: str) -> Expiry | None:
    """Return when the stack is removed; None if it has no ttl, or neither services nor volumes any more."""
    release = newest_release(view, stack)
    if release is None or release.expiry is None:
        return None
    has_volumes = (has_volume(view, name) for name in release.expiry.volumes)
    return release.expiry if release.state in ACTIVE or services_of(view, stack) or any(has_volumes) else None


def has_volume(view: View, name: str) -> bool:
    return view.named(Volume, name) is not None or bool(present(view, name))


def changed_services(release: Release) -> Sequence[ReleasedService]:
    return index_of(release).changed


def member_of(release: Release, service: Service) -> ReleasedService | None:
    return index_of(release).by_name.get(service.spec.name)


def repeats_plan(view: View, release: Release, member: ReleasedService) -> bool:
    """Return whether the service's last successful update had the same method, for the same reason."""
    if member.plan is None or not member.plan.method:
        return False
    succeeded = (item for item in releases_of(view, release.stack) if item.state == State.SUCCEEDED)
    earlier = (index_of(item).by_name.get(member.name) for item in succeeded if item.number < release.number)
    plans = (other.plan for other in earlier if other and other.plan and other.plan.method)
    last = next(plans, None)
    return last is not None and (last.method, last.why) == (member.plan.method, member.plan.why)


def pending_backups(release: Release) -> list[str]:
    """Return the names of the volumes for whose backups a running release waits."""
    if release.state != State.RUNNING:
        return []
    return [backup.volume for backup in release.backups if not backup.snapshot]


def restore_commands(release: Release) -> list[str]:
    """Return the commands that restore the data from before the release. Volumes of one pause share a command."""
    commands = []
    covered: set[str] = set()
    for backup in release.backups:
        if backup.snapshot and backup.volume not in covered:
            commands.append(f"pyswarm volume restore {backup.volume} --target {backup.target} --from {backup.snapshot}")
            covered.update(backup.partners)
    return commands


def is_undone(view: View, release: Release) -> bool:
    """Return whether a user has restored all volumes of the release's backups since its end."""
    if release.state in ACTIVE:
        return False
    ended_at = release.ended_at or release.meta.updated_at
    volumes = (view.named(Volume, backup.volume) for backup in release.backups)
    return all(volume is not None and volume.restored_at >= ended_at for volume in volumes)


def first_failed_attempt(view: View, release: Release) -> Release | None:
    """Return the first release with backups between the last success and this release, if this one has failed too.

    Its migration may have damaged the data that later releases have backed up, unless a user has restored it since.
    """
    if release.cause is None:
        return None
    attempts = [item for item in releases_of(view, release.stack) if release.previous < item.number < release.number]
    return next((item for item in reversed(attempts) if restore_commands(item) and not is_undone(view, item)), None)


def changes_specs(release: Release) -> bool:
    return any(member.action != Action.RUN for member in changed_services(release))


def is_first(release: Release) -> bool:
    """Return whether the stack has no earlier state to return to. Failed first releases leave none."""
    members = index_of(release)
    if release.previous or members.keeps_lasting:
        return False
    return members.lasting.isdisjoint(unpacked(release.specs).earlier)


def last_change(releases: Sequence[Release]) -> Release | None:
    """Return the release that a rollback without a number undoes."""
    return next((item for item in releases if item.state != State.REVERTED and changes_specs(item)), None)


def restorable(view: View, releases: Sequence[Release]) -> list[Release]:
    """Return those of a stack's releases that a rollback with a number can restore."""
    history = (view.cluster and view.cluster.spec.release_history) or 0
    kept = [item for item in without_restarts(releases) if item.state == State.SUCCEEDED and item.has_specs][:history]
    return [item for item in kept if _has_images(view, item)]


def _has_images(view: View, release: Release) -> bool:
    """Return whether the release's images still exist. A push at a team's quota deletes those of old releases."""
    return all(view.named(Image, pin) is not None for pin in release.pins if is_cluster_image(pin))


def pins(view: View) -> Iterator[tuple[str, Release]]:
    """Yield the image references, secret ids and config ids that releases need, each with its release."""
    for release, is_earlier in _kept(view):
        yield from ((pin, release) for pin in (release.earlier_pins if is_earlier else release.pins))


def kept_specs(view: View) -> Iterator[ServiceSpec]:
    """Yield the specs that an active release or a rollback may still apply."""
    for release, is_earlier in _kept(view):
        specs = unpacked(release.specs)
        yield from (specs.earlier if is_earlier else specs.wanted).values()


def _kept(view: View) -> Iterator[tuple[Release, bool]]:
    """Yield the releases whose specs are needed, each with whether these are its earlier specs."""
    for stack in sorted({release.stack for release in view.all(Release)}):
        releases = releases_of(view, stack)
        active = [item for item in releases if item.state in ACTIVE]
        if active or services_of(view, stack):
            yield from ((release, False) for release in (*active, *restorable(view, releases)))
            yield from ((release, True) for release in (*active, last_change(releases[len(active) :])) if release)


def differing_services(view: View, release: Release) -> list[str]:
    """Return the names of the services whose specs come neither from this release nor from its revert."""
    services, (wanted, earlier) = services_of(view, release.stack), unpacked(release.specs)
    unfinished = {member.name for member in changed_services(release) if release.state != State.SUCCEEDED}
    return [
        name
        for name in sorted({*services, *wanted})
        for spec in [services[name].spec if name in services else None]
        if not is_same_spec(wanted.get(name), spec)
        and not (name in unfinished and is_same_spec(earlier.get(name), spec))
    ]


def failed_task_id(view: View, service: Service) -> str:
    """Return the id of the task that has made the newest release of the service's stack fail, if any."""
    release = newest_release(view, service.spec.labels.get(STACK, ""))
    return release.cause.task_id if release is not None and release.cause is not None else ""


def has_same_settings(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Return whether two specs mean the same, apart from replicas, credentials and forced updates."""
    return one == other or _comparable(one) == _comparable(other)


def is_same_spec(spec: ServiceSpec | None, current: ServiceSpec | None) -> bool:
    """Like `has_same_settings`, but compare the replicas unless the autoscaler sets them. None means no service."""
    if spec is None or current is None:
        return spec is current
    return has_same_settings(spec, current) and count_of(with_kept_replicas(spec, current)) == count_of(current)


def count_of(spec: ServiceSpec) -> int:
    return 1 if spec.replicas is None else spec.replicas


def _comparable(spec: ServiceSpec) -> ServiceSpec:
    """Also sort the lists that Docker's command sorts in each update."""
    task = without_defaults(spec.task)
    container = replace(
        task.container,
        env=tuple(sorted(task.container.env, key=lambda variable: variable.partition("=")[0])),
        mounts=tuple(sorted(task.container.mounts, key=lambda mount: mount.target)),
        ulimits=tuple(sorted(task.container.ulimits, key=repr)),
        secrets=tuple(sorted(task.container.secrets, key=repr)),
        configs=tuple(sorted(task.container.configs, key=repr)),
    )
    task = replace(task, container=container, force_update=0, networks=tuple(sorted(task.networks, key=repr)))
    return replace(spec, task=task, replicas=None, max_concurrent=spec.concurrency, total_completions=spec.completions)


def has_mark(release: Release, service: Service | None, is_revert: bool = False) -> bool:
    """Return whether the service has its spec from this release, or from its revert."""
    mark = service.release if service else None
    return mark is not None and (mark.id, mark.is_revert) == (release.id, is_revert)


def target_of(release: Release, member: ReleasedService, service: Service | None) -> ServiceSpec | None:
    """Return the spec that the release or its revert gives the service. Keep a count that was set since."""
    wanted, earlier = (specs.get(member.name) for specs in unpacked(release.specs))
    spec = earlier if release.state == State.REVERTING else wanted
    expected = count_of(wanted) if wanted is not None and has_mark(release, service) else member.replicas
    if spec is None or service is None or expected in (None, count_of(service.spec)):
        return spec
    return replace(spec, replicas=service.spec.replicas)


def safe_release_of(view: View, service: Service) -> Release | None:
    """Return the newest release of the service's stack if the service is under the policy `safe`, or else None.

    `service update` removes the release's mark, but keeps the policy's labels. `docker stack deploy` removes both.
    Jobs and migrations have no such labels, so they stay under the policy.
    """
    stack = service.spec.labels.get(STACK)
    release = newest_release(view, stack) if stack else None
    if release is None or release.watch is None:
        return None
    if service.release is not None or settings_of(service.spec).has_safe_defaults:
        return release
    released = unpacked(release.specs).wanted.get(service.spec.name)
    return release if released is not None and not settings_of(released).has_safe_defaults else None


def is_being_released(view: View, service: Service) -> bool:
    """Return whether the service's stack has an active release of the policy `safe`."""
    release = safe_release_of(view, service)
    return release is not None and release.state in ACTIVE


def is_timed_by_release(view: View, service: Service) -> bool:
    """Return whether a running release of the policy `safe` decides when the service's new tasks are late."""
    release = safe_release_of(view, service)
    if release is None or release.state != State.RUNNING or is_past_watch(release):
        return False
    return has_mark(release, service)
