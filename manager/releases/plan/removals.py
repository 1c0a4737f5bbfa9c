"""Decides whether a release can keep a removed service until the new version has proved itself."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from core.model import PublishMode, ReleasedService, RunOptions, Service, ServiceSpec
from core.settings.releases import Action
from core.settings.service import settings_of
from manager.routing.ports import ports_of, router_ports
from manager.routing.settings import router_of
from manager.rules.data import data_mounts
from manager.rules.handover import common_ports
from manager.rules.tasks import example_task, is_live
from manager.scheduler.fits import could_replace, node_fits
from manager.state.store import View

_ROUTER = "the router's ports"
_ROOM = "reserved room"


def with_removal_times(
    view: View, changed: Sequence[ReleasedService], services: Mapping[str, Service], wanted: Mapping[str, ServiceSpec]
) -> list[ReleasedService]:
    """Return `changed`, in which each removal either comes last, or has the conflict that prevents this.

    `services` are the stack's present services, and `wanted` has all its specs after the release.
    """
    specs = [wanted[member.name] for member in changed if member.action != Action.REMOVE]
    has_removals = len(specs) < len(changed)
    needs = {spec.name: _needs_of(view, spec) for spec in specs} if has_removals else {}
    found = []
    for member in changed:
        if member.action == Action.REMOVE and member.name in services:
            held = _held_by(view, services[member.name])
            candidates = [spec for spec in specs if not held.isdisjoint(needs[spec.name])]
            conflict = _conflict(view, services[member.name], candidates, services, wanted)
            member = replace(member, is_removed_last=not conflict, conflict=conflict)
        found.append(member)
    return found


def _needs_of(view: View, spec: ServiceSpec) -> set[object]:
    """Return keys for all that `spec` may need for itself. `_contested` is too slow for all pairs of a large stack."""
    needs = _exclusive_keys(view, Service(spec=spec))
    if settings_of(spec).routes:
        needs.add(_ROUTER)
    if _lacks_room(view, spec):
        needs.add(_ROOM)
    return needs


def _held_by(view: View, leaving: Service) -> set[object]:
    """Return the keys of `_needs_of` for which another service may have to wait until `leaving` is removed."""
    held = {_ROOM, *_exclusive_keys(view, leaving)}
    of_router = {port.published_port for port in router_ports(router_of(view).spec)}
    if not held.isdisjoint(of_router):
        held.add(_ROUTER)
    return held | of_router if settings_of(leaving.spec).routes else held


def _exclusive_keys(view: View, service: Service) -> set[object]:
    spec = service.spec
    return {
        spec.name.lower(),
        *_written_by(view, service),
        *(port.published_port for port in ports_of(spec)),
        *_fixed_addresses(spec),
        *spec.task.node_networks,
        *_devices(spec),
    }


def _conflict(
    view: View,
    leaving: Service,
    specs: Sequence[ServiceSpec],
    services: Mapping[str, Service],
    wanted: Mapping[str, ServiceSpec],
) -> str:
    """Return why `leaving` cannot run beside the services with the changed `specs`; empty if it can."""
    sidecar = settings_of(leaving.spec).sidecar
    if sidecar is not None and sidecar.main in wanted:
        return f"the tasks of {sidecar.main} run with one set of sidecars"
    for spec in specs:
        current = services.get(spec.name)
        for resource in _contested(view, leaving, spec, current):
            return f"{spec.name} needs {resource}"
    return ""


def _contested(view: View, leaving: Service, spec: ServiceSpec, current: Service | None) -> Iterator[str]:
    """Yield what `leaving` has, and a service with `spec` needs for itself. `current` is None if that is new."""
    old = leaving.spec
    if old.name.lower() == spec.name.lower():
        yield "its name"
    newly_written = _written_by(view, Service(spec=spec)) - _written_by(view, current)
    for data in sorted(newly_written & _written_by(view, leaving)):
        yield f"its {data}"
    for port, same in common_ports(ports_of(old), spec):
        if PublishMode.HOST in (port.publish_mode, same.publish_mode):
            yield f"its port {port.published_port} on the host"
    for number in _router_ports_between(view, old, spec):
        yield f"port {number}"
    for address in sorted(_fixed_addresses(old) & _fixed_addresses(spec)):
        yield f"its address {address}"
    if current is not None:
        return
    if "host" in old.task.node_networks and "host" in spec.task.node_networks:
        yield "its ports in the host's network"
    if _devices(old) & _devices(spec):
        yield "its device"
    if _needs_room_of(view, leaving, spec):
        yield "its reserved resources"


def _written_by(view: View, service: Service | None) -> set[str]:
    """Return the volumes and folders to which only one service may write."""
    mounts = data_mounts(view, service) if service is not None else ()
    return {str(mount) for mount in mounts if mount.writes and not mount.allows_writers}


def _router_ports_between(view: View, old: ServiceSpec, new: ServiceSpec) -> Iterator[int]:
    """Yield the router's ports that one of the specs publishes, if the other has routes."""
    numbers = {port.published_port for port in router_ports(router_of(view).spec)}
    for publisher, routed in ((old, new), (new, old)):
        if settings_of(routed).routes:
            yield from (port.published_port for port in ports_of(publisher) if port.published_port in numbers)


def _fixed_addresses(spec: ServiceSpec) -> set[str]:
    return {network.address for network in spec.task.networks if network.address}


def _devices(spec: ServiceSpec) -> set[str]:
    options = spec.task.container.run_options or RunOptions()
    return {*options.devices, *options.gpus}


def _needs_room_of(view: View, leaving: Service, spec: ServiceSpec) -> bool:
    """Return whether a task with `spec` finds a node only in the place of a task of `leaving`."""
    if not _lacks_room(view, spec):
        return False
    task = example_task(Service(spec=spec))
    return any(could_replace(view, task, old) for old in view.tasks_of_service(leaving.id) if is_live(old))


def _lacks_room(view: View, spec: ServiceSpec) -> bool:
    """Return whether the spec reserves resources, and no node could run its task now."""
    if spec.task.resources is None or spec.task.resources.reservations is None:
        return False
    return all(fit.objections for fit in node_fits(view, example_task(Service(spec=spec)), ()))
