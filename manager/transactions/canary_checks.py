"""Checks that a service's old and new tasks can run side by side, and promotes canaries."""

from dataclasses import replace

from core.errors import FailedPrecondition, InvalidArgument
from core.model import EndpointSpec, PublishMode, Service, ServiceMode, ServiceSpec, Volume
from core.settings import volumes
from core.settings.canary import FAMILY, MAX_CANARY_REPLICAS
from core.settings.routes import route_fields
from core.settings.service import settings_of
from core.settings.unnamed_volumes import is_unnamed
from manager.rules.bindings import exclusive_volumes
from manager.rules.mounts import mounted_by
from manager.rules.update_order import ORDERED, is_ordered
from manager.state.lookup import find_service
from manager.state.store import Transaction, View
from manager.transactions.trials import needs_canary, old_spec, promote


def check_canary(view: View, spec: ServiceSpec, service: Service | None) -> None:
    """Raise InvalidArgument for canary labels that are malformed, or that cannot work with the rest of `spec`.

    `service` is the stored service; None for a new one.
    """
    if FAMILY.checked(spec) is None:
        return
    if reason := obstacle(spec) or _lack_of_routes(spec) or _exclusive_volume(view, spec):
        raise InvalidArgument(f"service {spec.name} cannot have a canary, because {reason}, or leave out the canary")
    if service is None or not needs_canary(view, service, spec):
        return
    if name := next(filter(is_unnamed, exclusive_volumes(view, replace(service, spec=spec))), ""):
        raise InvalidArgument(
            f"service {spec.name} cannot have a canary, because only one task can have the data in volume {name}: "
            "leave out the canary, or if these are scratch files, mount a tmpfs there"
        )
    if change := shared_change(view, old_spec(service), spec):
        raise InvalidArgument(
            f"a canary update of service {spec.name} cannot {change}, because the old tasks keep serving: "
            "leave out the canary for this update"
        )


def promote_service(tx: Transaction, ref: str, now: int, by: str = "") -> None:
    """Skip the remaining steps of a canary update. Raise NotFound, or FailedPrecondition if there is no canary."""
    service = find_service(tx, ref)
    if service.trial is None:
        last = f" ({service.update_status.message})" if service.update_status else ""
        raise FailedPrecondition(f"service {service.spec.name} has no canary to promote{last}")
    promote(tx, service, f"the canary was promoted by {by or 'hand'}", now)


def obstacle(spec: ServiceSpec) -> str:
    """Return why the service cannot have a second task in each slot, with advice; empty if it can."""
    if spec.mode is not ServiceMode.REPLICATED:
        return f"it is {'a job' if spec.mode.is_job else 'global'}: use a replicated service"
    if is_ordered(spec):
        return f"an ordered service runs one task in each slot: remove the label {ORDERED}"
    if (spec.replicas or 0) > MAX_CANARY_REPLICAS:
        return f"it has more than {MAX_CANARY_REPLICAS} replicas: use fewer"
    if address := next(filter(None, (network.address for network in spec.task.networks)), ""):
        return f"two tasks cannot share the fixed address {address}: remove the address"
    if any(port.publish_mode is PublishMode.HOST for port in (spec.endpoint or EndpointSpec()).ports):
        return "a port in host mode would send new tasks more than their share: publish it in ingress mode"
    return ""


def _lack_of_routes(spec: ServiceSpec) -> str:
    return "" if route_fields(spec.labels) else "it has no route whose requests could be divided: add a route"


def _exclusive_volume(view: View, spec: ServiceSpec) -> str:
    """The number of replicas does not matter, because it can change during the update."""
    for mounted in mounted_by(Service(spec=spec), 1):
        volume = view.named(Volume, mounted.name)
        labels = {**mounted.labels, **(volume.spec.labels if volume is not None else {})}
        if not mounted.is_read_only and volumes.settings_of(labels).sharing is not volumes.Sharing.ALL:
            return (
                f"old and new tasks would both write to volume {mounted.name}: mount it read-only, give it the label "
                f"{volumes.SHARING}={volumes.Sharing.ALL} if several writers are safe (never for a database server)"
            )
    return ""


def shared_change(view: View, old: ServiceSpec, spec: ServiceSpec) -> str:
    """Return a change from `old` to `spec` that would affect the old tasks too, or an empty string."""
    before, after = old.endpoint or EndpointSpec(), spec.endpoint or EndpointSpec()
    if before.mode is not after.mode or set(before.ports) != set(after.ports):
        return "change its published ports or its endpoint mode"
    kept = {reference.network_id.lower() for reference in spec.task.networks}  # ids or names
    for network in filter(None, (view.network(reference.network_id) for reference in old.task.networks)):
        if kept.isdisjoint((network.id, network.spec.name.lower())):
            return f"remove it from the network {network.spec.name}"
    protocols = {route.key: route.protocol for route in settings_of(old).routes}
    for route in settings_of(spec).routes:
        if protocols.get(route.key, route.protocol) != route.protocol:
            return f"change the protocol of the route {route.key}"
    return ""
