"""Checks that a service can be autoscaled, and warns about requests that may not do what the user expects."""

from collections.abc import Iterator
from dataclasses import replace

from core.errors import InvalidArgument
from core.limits import MAX_REPLICAS
from core.model import Service, ServiceMode, ServiceSpec
from core.settings.autoscale import FAMILY, LABEL, MEMORY_WARNING, Autoscale, Metric
from core.settings.canary import MAX_CANARY_REPLICAS
from core.settings.routes import route_fields
from core.settings.service import settings_of
from core.settings.sidecars import SIDECAR_OF
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import PLACEMENT, Policy
from manager.rules.bindings import bindings_of, can_bind, own_slots
from manager.rules.tasks import replicas_of
from manager.state.store import View
from manager.workloads.autoscaler.decision import idle_loads


def check_autoscale(view: View, spec: ServiceSpec, service: Service | None) -> None:
    """Raise InvalidArgument for autoscaling labels that are malformed, or that cannot work with the rest of `spec`.

    `service` is the stored service; None for a new one.
    """
    if (settings := FAMILY.checked(spec)) is None:
        return
    if reason := _obstacle(spec, settings) or _bound_volume(view, spec, settings, service):
        raise InvalidArgument(f"service {spec.name} cannot be autoscaled, because {reason}")


def autoscale_warnings(spec: ServiceSpec, before: Service | None, after: Service) -> Iterator[str]:
    """Yield the warnings about a request with `spec`, which has changed `before` to `after`."""
    if (settings := settings_of(spec).autoscale) is None:
        return
    if Metric.MEMORY in settings.targets and (before is None or Metric.MEMORY.label not in before.spec.labels):
        yield MEMORY_WARNING
    # With other changes, the request is a deployment, whose number is only the start value.
    is_scaling = before is not None and replace(before.spec, replicas=after.spec.replicas) == after.spec
    if is_scaling and spec.replicas not in (None, after.spec.replicas, before and before.spec.replicas):
        yield (
            f"service {spec.name} is autoscaled, so it has {replicas_of(after)} replicas and not {spec.replicas}. "
            f"For a fixed number, set the label {LABEL}={spec.replicas}-{spec.replicas}"
        )


def _obstacle(spec: ServiceSpec, settings: Autoscale) -> str:
    if spec.mode is not ServiceMode.REPLICATED:
        mode = "a job" if spec.mode.is_job else "global"
        return f"it is {mode}: use a replicated service"
    if SIDECAR_OF in spec.labels:
        return "a sidecar has as many tasks as its main service: autoscale the main service"
    return _obstacle_to_maximum(spec, settings.maximum) or _obstacle_to_targets(spec, settings)


def _obstacle_to_maximum(spec: ServiceSpec, maximum: int) -> str:
    if settings_of(spec).canary is None:
        subject = "a service"
        most = MAX_REPLICAS
    else:
        subject = "a service with a canary"
        most = MAX_CANARY_REPLICAS
    if maximum > most:
        return f"{subject} can have at most {most} replicas: lower the maximum"
    addresses = [network.address for network in spec.task.networks if network.address]
    if maximum > 1 and addresses:
        return f"two tasks cannot share the fixed address {addresses[0]}: remove the address"
    return ""


def _obstacle_to_targets(spec: ServiceSpec, settings: Autoscale) -> str:
    if Metric.REQUESTS in settings.targets and not route_fields(spec.labels):
        return f"only routes count requests: add a route, or replace {Metric.REQUESTS.label} by another target"
    for load in idle_loads(settings, spec):
        if not load.target:
            key, example = ("cpus", "0.5") if load.metric == Metric.CPU else ("memory", "400M")
            return (
                f"the percentage in {Metric(load.metric).label} refers to a reservation, and it has none: set "
                f"deploy.resources.reservations.{key} or --reserve-{load.metric}, or give a target such as {example}"
            )
    return ""


def _bound_volume(view: View, spec: ServiceSpec, settings: Autoscale, stored: Service | None) -> str:
    """Check the service at its minimum, where a volume may have one writer only."""
    service = replace(stored or Service(), spec=replace(spec, replicas=settings.minimum))
    if not can_bind(view, service):
        return ""
    bindings = (binding for slot in {1, *own_slots(view, service)} for binding in bindings_of(view, service, slot))
    tied = (binding.mounted for binding in bindings if binding.is_owner and not is_unnamed(binding.mounted.name))
    if name := min((mounted.name for mounted in tied if mounted.is_per_slot or settings.minimum <= 1), default=""):
        return (
            f"its volume {name} is tied to a node: mount it read-only, or give it the label {PLACEMENT}={Policy.ANY} "
            "if its data may be lost"
        )
    return ""
