"""What a task requires of a node."""

from collections import Counter
from collections.abc import Hashable, Mapping
from dataclasses import replace
from typing import NamedTuple

from core.docker.images import images_of
from core.model import (
    Binding,
    GenericResource,
    Mount,
    MountType,
    NetworkSpec,
    Placement,
    Platform,
    Plugin,
    PortConfig,
    Protocol,
    PublishMode,
    Resources,
    Task,
    TaskSpec,
)
from core.model.tunnels import WIREGUARD
from core.settings.engine_needs import engine_needs
from core.settings.network_options import is_encrypted
from core.settings.run_options import needed_features
from core.settings.sidecars import NETWORK
from manager.rules import members
from manager.rules.constraints import Constraint, parse_constraints
from manager.rules.encryption import is_encrypted_ingress
from manager.rules.ingress_network import needs_route_address
from manager.rules.platforms import image_platforms, spec_platforms
from manager.rules.teams import team_of
from manager.state.store import View

VOLUME_PLUGIN, LOG_PLUGIN = "Volume", "Log"
OVERLAY, IPV6 = "overlay", "ipv6"
FeaturesByNetwork = Mapping[str, tuple[str, ...]]
"""Maps network ids to the features that a network needs besides `overlay`."""
INGRESS = "ingress"
"""A further key of FeaturesByNetwork if the ingress network is encrypted. Tasks use it without naming it."""
_NO_FEATURES: FeaturesByNetwork = {}
_LOCAL_DRIVERS = ("", "local")
_NO_LOGS = ("", "none")
_NOTHING = Resources()
_ANYWHERE = Placement()
_MAX_CACHED = 10_000


class Requirements(NamedTuple):
    """Services with equal requirements share one index of suitable nodes."""

    nano_cpus: int = 0
    memory_bytes: int = 0
    generic: tuple[tuple[str, int], ...] = ()
    plugins: tuple[Plugin, ...] = ()
    constraints: tuple[Constraint, ...] = ()
    platforms: tuple[Platform, ...] = ()
    """The node must match one of these platforms. If empty, any platform matches."""
    image_platforms: tuple[Platform, ...] = ()
    """The same for the platforms of an image that the cluster stores."""
    host_ports: tuple[Binding, ...] = ()
    max_replicas: int = 0
    """The maximum number of tasks of `service_id` on a node; 0 for no limit."""
    service_id: str = ""
    service_name: str = ""
    """`service_id` and `service_name` are empty if `max_replicas` is 0."""
    engine_needs: tuple[str, ...] = ()
    """The task's features that the native executor lacks."""
    engine_features: tuple[str, ...] = ()
    network_features: tuple[str, ...] = ()
    path_nodes: frozenset[str] | None = None
    """The ids of the nodes that have the task's paths. They change, so `requirements_of` does not set them."""
    member_nodes: frozenset[str] = frozenset()
    """The ids of the nodes that have another member of a service with a quorum. They change too."""

    @property
    def takes_room(self) -> bool:
        """Whether the task can keep tasks of other services off its node."""
        return bool(self.nano_cpus or self.memory_bytes or self.generic or self.host_ports)


ANYTHING = Requirements()


def units(resource: GenericResource) -> int:
    """Return the resource's number of units. A named resource is one unit."""
    return 1 if resource.id else resource.value


def special_features(view: View) -> FeaturesByNetwork:
    features = {network.id: found for network in view.networks() if (found := features_of(network.spec))}
    if any(is_encrypted_ingress(network) for network in view.networks()):
        features[INGRESS] = (WIREGUARD,)
    return features


def features_of(spec: NetworkSpec) -> tuple[str, ...]:
    """Return the features besides `overlay` that a network needs."""
    wanted = {WIREGUARD: is_encrypted(spec.options), IPV6: spec.ipv6}
    return tuple(feature for feature, is_needed in wanted.items() if is_needed)


def _with_cluster(wanted: Requirements, task: Task, view: View) -> Requirements:
    """Add the constraints of the task's team, and the requirements of the cluster's images that the task uses."""
    if (team := team_of(view, task.service_name)) is not None:
        wanted = wanted._replace(constraints=(*wanted.constraints, *parse_constraints(team.spec.constraints)))
    if not images_of(task.spec):
        return wanted
    return wanted._replace(image_platforms=image_platforms(view, task.spec))


def current_requirements(task: Task, view: View) -> Requirements:
    """Return the requirements with the cluster's networks and images. A task without an id is an example."""
    if not task.id and view.cluster is not None:
        task = replace(task, log_driver=view.cluster.spec.log_driver)
    wanted = _with_cluster(requirements_of(task, special_features(view)), task, view)
    return wanted._replace(member_nodes=members.taken_nodes(view, task))


def requirements_of(task: Task, features: FeaturesByNetwork = _NO_FEATURES) -> Requirements:
    """Raises InvalidArgument for an invalid constraint. Stored tasks have valid constraints."""
    wanted = _of_spec(task, features)
    if task.main is not None and NETWORK in task.main.shares:
        return wanted._replace(network_features=())
    return wanted


def _of_spec(task: Task, features: FeaturesByNetwork) -> Requirements:
    spec = task.spec
    is_routed = needs_route_address(spec)
    needs = engine_needs(spec, task.ports, task.log_driver)
    if not needs and _is_plain(task):
        return _of_plain_task(is_routed, features)
    options = spec.container.run_options
    reserved = _reservations(spec)
    placement = spec.placement or _ANYWHERE
    return Requirements(
        nano_cpus=reserved.nano_cpus,
        memory_bytes=reserved.memory_bytes,
        generic=_generic(reserved) if reserved.generic else (),
        plugins=_plugins(spec) if spec.container.mounts or spec.log_driver else (),
        constraints=parse_constraints(placement.constraints),
        platforms=spec_platforms(spec),
        host_ports=_host_ports(task) if task.ports else (),
        max_replicas=placement.max_replicas,
        service_id=task.service_id if placement.max_replicas else "",
        service_name=task.service_name if placement.max_replicas else "",
        engine_needs=needs,
        engine_features=needed_features(options) if options else (),
        network_features=_network_features(task, features, is_routed),
    )


def _is_plain(task: Task) -> bool:
    """Return whether the task can take the fast path, because it has none of the parts that select nodes."""
    spec = task.spec
    if spec.container.run_options or spec.container.mounts:
        return False
    return not (spec.resources or spec.placement or spec.log_driver or task.ports or spec.networks)


def _of_plain_task(is_routed: bool, features: FeaturesByNetwork) -> Requirements:
    if is_routed:
        return Requirements(network_features=(OVERLAY, *features.get(INGRESS, ())))
    return ANYTHING


def _reservations(spec: TaskSpec) -> Resources:
    if spec.resources is None:
        return _NOTHING
    return spec.resources.reservations or _NOTHING


def _network_features(task: Task, features: FeaturesByNetwork, is_routed: bool) -> tuple[str, ...]:
    networks = task.spec.networks
    special = {feature for reference in networks for feature in features.get(reference.network_id, ())}
    if is_routed or any(port.publish_mode is PublishMode.INGRESS for port in task.ports):
        special.update(features.get(INGRESS, ()))
    if not (networks or is_routed or special or any(map(_needs_ingress_network, task.ports))):
        return ()
    return (OVERLAY, *sorted(special))


def _needs_ingress_network(port: PortConfig) -> bool:
    """Return whether clients reach `port` only through the ingress network. This is so for SCTP."""
    return port.protocol is Protocol.SCTP and port.publish_mode is PublishMode.INGRESS


def _generic(reserved: Resources) -> tuple[tuple[str, int], ...]:
    wanted: Counter[str] = Counter()
    for resource in reserved.generic:
        # As in Swarm, a task that reserves a named resource fits on no node. For the resource `UUID1` of the kind
        # `gpu`, the scheduler looks for the kind `gpu=UUID1`, which no node has.
        wanted[f"{resource.kind}={resource.id}" if resource.id else resource.kind] += units(resource)
    return tuple(sorted(wanted.items()))


def _plugins(spec: TaskSpec) -> tuple[Plugin, ...]:
    wanted = {Plugin(VOLUME_PLUGIN, name) for mount in spec.container.mounts if (name := _volume_driver(mount))}
    if spec.log_driver is not None and spec.log_driver.name not in _NO_LOGS:
        wanted.add(Plugin(LOG_PLUGIN, spec.log_driver.name))
    return tuple(sorted(wanted, key=lambda plugin: (plugin.type, plugin.name)))


def _volume_driver(mount: Mount) -> str:
    """Return the mount's volume driver, or an empty string if the mount has none or every node has the driver."""
    if mount.type is not MountType.VOLUME or mount.volume is None or mount.volume.driver in _LOCAL_DRIVERS:
        return ""
    return mount.volume.driver


def _host_ports(task: Task) -> tuple[Binding, ...]:
    return tuple(port.binding for port in task.ports if port.publish_mode is PublishMode.HOST and port.published_port)


class RequirementsCache:
    """Returns the same object for equal requirements.

    Tasks of one spec version can have different ports and default log drivers, so the cache's key includes both.
    """

    def __init__(self, features: FeaturesByNetwork = _NO_FEATURES, view: View | None = None) -> None:
        """Create a cache. `features` has the networks' features. The caller keeps `features` up to date.

        `view` has the images, whose platforms never change.
        """
        self._view = view
        self._features = features
        self._known: dict[tuple[str, int, tuple[PortConfig, ...], Hashable], Requirements] = {}
        self._distinct: dict[Requirements, Requirements] = {}

    def of(self, task: Task) -> Requirements:
        driver = task.log_driver
        key = (task.service_id, task.spec_version, task.ports, driver and (driver.name, *driver.options.items()))
        known = self._known.get(key)
        if known is None:
            for cached in (self._known, self._distinct):
                if len(cached) >= _MAX_CACHED:
                    cached.clear()
            found = requirements_of(task, self._features)
            if self._view is not None:
                found = _with_cluster(found, task, self._view)
            known = self._known[key] = self._distinct.setdefault(found, found)
        return known
