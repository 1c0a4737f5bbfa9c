"""Describes the changes of a service: what a user has changed, and how the update goes on."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from core.model import Rebalance, Service, ServiceMode, ServiceSpec, UpdateState, UpdateStatus
from core.settings.cron import CRON
from core.settings.labels import STOPPED
from core.settings.service import settings_of
from core.units import format_duration
from core.words import pluralize
from manager.orchestrator.update_details import details_of
from manager.rules.logins import login_of
from pyswarm.common import api
from pyswarm.common.spec_changes import changes, other_versions
from pyswarm.daemon.wire.service import show_service_spec

_PREFIXES = ("TaskTemplate.ContainerSpec.", "TaskTemplate.", "EndpointSpec.", "Mode.Replicated.", "Mode.")
"""These parts of a field's path are left out, because the rest is clear without them."""


class Step(NamedTuple):
    """Something that happened to the service."""

    event: str
    details: str = ""


def created(service: Service) -> Step:
    spec = service.spec
    counts = {
        ServiceMode.REPLICATED: 1 if spec.replicas is None else spec.replicas,
        ServiceMode.REPLICATED_JOB: spec.completions,
    }
    count = counts.get(spec.mode)
    size = "a task on each node" if count is None else f"{count} {pluralize(count, 'task')}"
    if sidecar := settings_of(spec).sidecar:
        size = f"a task beside each task of {sidecar.main}"
    elif service.cron is not None:
        size += f" on the schedule {spec.labels.get(CRON)}"
    return Step("created", f"{_without_digest(spec.task.container.image)}, {size}{_author(service)}")


def removed(service: Service) -> Step:
    return Step("removed", f"with all its tasks{_author(service)}")


def steps(old: Service, new: Service, network_names: Mapping[str, str]) -> Iterator[Step]:
    """Yield what happened to the service between `old` and `new`. `network_names` maps ids to names."""
    status = new.update_status or UpdateStatus()
    if new.autoscale is not None and new.autoscale != old.autoscale:
        old = replace(old, spec=replace(old.spec, replicas=new.spec.replicas))  # no user has changed the number
    if new.spec != old.spec or login_of(new.spec) != login_of(old.spec):
        # There is no text if, for example, only the order of the environment variables has changed.
        changed = ("; ".join(_spec_changes(old, new, network_names)) or "settings") + _author(new)
        # A rollback completes in the same change if the old tasks have never stopped.
        is_instant = status.state is UpdateState.ROLLBACK_COMPLETED and status != old.update_status
        if new.spec != old.spec and (status.state is UpdateState.ROLLBACK_STARTED or is_instant):
            # A revert has the status of a manual rollback, which leaders of all versions act on.
            is_revert = new.release is not None and new.release.is_revert and new.release != old.release
            yield Step("rolled back", changed if is_revert else f"{details_of(status).summary}: {changed}")
        else:
            yield Step("changed", changed)
    elif ((old.trial or new.trial) and status.message != (old.update_status or UpdateStatus()).message) or (
        status.message and status.state is not (old.update_status or UpdateStatus()).state
    ):
        yield Step("update", status.message)
    if new.is_stopped != old.is_stopped:
        yield Step("changed", ("stopped" if new.is_stopped else "started again") + _author(new))
    if new.error and new.error != old.error:
        yield Step("waiting", new.error)
    if new.wait_reason and new.wait_reason != old.wait_reason:
        yield Step("waiting", new.wait_reason)
    if new.rebalance is not None and new.rebalance != old.rebalance:
        yield from _rebalance_steps(old.rebalance, new.rebalance)


def _author(service: Service) -> str:
    return f", by {service.changed_by}" if service.changed_by else ""


def _spec_changes(earlier: Service, later: Service, network_names: Mapping[str, str]) -> Iterator[str]:
    """Yield a text for each changed field, such as `Replicas: 3 -> 5`. The order is that of `stack plan`."""
    old, new = earlier.spec, later.spec
    before, after = (_with_short_image(show_service_spec(spec), old, new) for spec in (old, new))
    for change in changes(before, after, network_names):
        prefix = next((prefix for prefix in _PREFIXES if change.field.startswith(prefix)), "")
        field = change.field.removeprefix(prefix)
        if change.field.startswith("Mode.") and settings_of(new).sidecar:
            continue  # clients send back the numbers of the main service, which have no effect here
        if field == f"Labels.{STOPPED}":
            yield "started after a migration" if change.after is None else "stopped for a migration"
            continue
        yield change.text().removeprefix(prefix)
    yield from (f"new data of {noun} {name}" for noun, name in other_versions(before, after))
    if later.cron is not None:
        if later.job_status != earlier.job_status:
            yield "a run started by --force"
    elif old.task.force_update != new.task.force_update:
        yield "all tasks replaced by --force"
    if login_of(old) != login_of(new):
        yield "credentials for the registry"


def _with_short_image(spec: api.ServiceSpec, old: ServiceSpec, new: ServiceSpec) -> api.ServiceSpec:
    """Leave the digest out of the image in `spec` if the old and the new image differ even without their digests."""
    images = {_without_digest(item.task.container.image) for item in (old, new)}
    if len(images) == 2:
        container = spec["TaskTemplate"]["ContainerSpec"]
        container["Image"] = _without_digest(container["Image"])
    return spec


def _without_digest(image: str) -> str:
    return image.partition("@")[0]


def _rebalance_steps(old: Rebalance | None, new: Rebalance) -> Iterator[Step]:
    if old is None or old.started_at != new.started_at:
        yield Step("rebalance", "started")
    elif new.completed_at and not old.completed_at:
        took = format_duration((new.completed_at - new.started_at) // 10**9 * 10**9)
        yield Step("rebalance", new.error or f"moved {new.moved} {pluralize(new.moved, 'task')} in {took}")
