"""Checks that a sidecar and its main service can run as a group."""

from core.errors import FailedPrecondition, InvalidArgument
from core.model import DependencyCondition, DNSConfig, Placement, RunOptions, ServiceSpec
from core.settings.labels import STACK
from core.settings.routes import ROUTER_NAME, route_fields
from core.settings.service import settings_of
from core.settings.sidecars import FAMILY, IPC, NETWORK, PID, Sidecar
from manager.rules.clients import is_switching
from manager.rules.sidecars import sidecars_of
from manager.rules.update_order import ORDERED, is_ordered
from manager.state.store import View


def check_sidecar(view: View, spec: ServiceSpec) -> None:
    """Raise InvalidArgument if `spec` has wrong sidecar labels, or does not suit its main service or its sidecars."""
    FAMILY.checked(spec)
    check_group(view, spec)


def check_group(view: View, spec: ServiceSpec) -> None:
    """Raise InvalidArgument if `spec` does not suit its main service or its sidecars. Wrong labels are ignored."""
    sidecar = settings_of(spec).sidecar
    pairs = [(spec, other.spec) for other in sidecars_of(view, spec.name)]
    if sidecar is not None:
        if reason := _obstacle(spec, sidecar):
            raise InvalidArgument(f"service {spec.name} cannot be a sidecar of {sidecar.main}, because {reason}")
        own_service, main = view.service_by_name(spec.name), view.service_by_name(sidecar.main)
        for member in (own_service, main):
            if member is not None and is_switching(member):
                raise FailedPrecondition(
                    f"a release is updating service {member.spec.name}: wait until it has ended, or cancel it"
                )
            if member is not None and member.trial is not None:
                raise FailedPrecondition(f"service {member.spec.name} has a canary: promote it or roll it back first")
        if main is not None:
            pairs.append((main.spec, spec))
    for main_spec, own in pairs:
        if reason := _mismatch(main_spec, own):
            raise InvalidArgument(f"service {own.name} cannot be a sidecar of {main_spec.name}, because {reason}")


def _obstacle(spec: ServiceSpec, sidecar: Sidecar) -> str:
    if sidecar.main.lower() in (spec.name.lower(), ROUTER_NAME):
        return "neither the service itself nor the router can be its main service: name another service"
    if settings_of(spec).canary is not None:
        return "groups have no canary updates: leave out the canary"
    completed = (sidecar.main.lower(), DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY)
    if any((item.service.lower(), item.condition) == completed for item in spec.depends_on):
        return "it waits until that has completed, but ends with it: depend on service_started or service_healthy"
    placement, container = spec.task.placement or Placement(), spec.task.container
    of_group = {
        f"the label {ORDERED}": is_ordered(spec),
        "placement preferences": placement.preferences,
        "a limit of replicas per node": placement.max_replicas,
        "a fixed address": any(network.address for network in spec.task.networks),
    }
    if used := [what for what, value in of_group.items() if value]:
        return f"it has {used[0]}, which only the main service can have: move that to {sidecar.main}"
    of_network = {
        "published ports": spec.endpoint and spec.endpoint.ports,
        "routes": route_fields(spec.labels),
        "a hostname": container.hostname,
        "DNS settings": container.dns not in (None, DNSConfig()),
        "extra hosts": container.hosts,
    }
    if NETWORK in sidecar.shares and (used := [what for what, value in of_network.items() if value]):
        return f"it shares the network, but has {' and '.join(used)}: move that to {sidecar.main}"
    options = container.run_options or RunOptions()
    for namespace, own in ((PID, options.pid), (IPC, options.ipc)):
        if own and namespace in sidecar.shares:
            return f"it shares {namespace}, but also has the option {namespace}={own}: leave out one of them"
    return ""


def _mismatch(main: ServiceSpec, sidecar: ServiceSpec) -> str:
    if (other := settings_of(main).sidecar) is not None:
        return f"{main.name} would be a sidecar too: make both sidecars of {other.main}"
    if main.labels.get(STACK) != sidecar.labels.get(STACK):
        return "they are not in the same stack: deploy both with one stack"
    if main.mode is not sidecar.mode:
        mode = main.mode.name.lower().replace("_", "-")
        return f"their modes differ: create {sidecar.name} with the mode {mode}"
    if any(item.service.lower() == sidecar.name.lower() for item in main.depends_on):
        return (
            f"{main.name} depends on it, but a sidecar starts after its main task: remove the dependency, or make "
            f"{sidecar.name} the main service"
        )
    own, options = settings_of(sidecar).sidecar, main.task.container.run_options
    if own is not None and IPC in own.shares and options is not None and options.ipc == "none":
        return f"{main.name} has the option ipc=none: leave that out, or do not share ipc"
    if settings_of(main).canary is not None:
        return f"groups have no canary updates: leave out the canary of {main.name}"
    return ""
