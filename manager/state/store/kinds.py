"""The kinds of objects in the store: their names and indexes, how users find them, and what watchers see of them.

CONTRIBUTING.md lists the steps for a new kind.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Any

from core.docker.images import images_of, reference_of
from core.model import (
    AttachedContainer,
    BackupTarget,
    Certificate,
    Cluster,
    Config,
    Environment,
    Gateway,
    HostPath,
    Image,
    MountType,
    Network,
    Node,
    Notifier,
    Release,
    Router,
    Secret,
    Service,
    StoreObject,
    Task,
    TaskSpec,
    Team,
    User,
    Volume,
)
from core.model.secrets_and_configs import with_data
from core.settings import autoscale
from core.settings.labels import STACK
from core.settings.routes import wildcard_of
from core.settings.run_options import host_devices
from core.settings.service import settings_of
from core.settings.socket_mounts import normal_path
from core.settings.unnamed_volumes import owner_of
from manager.state.store.fast_replace import changed

Kind = type[StoreObject]

TEMPLATED = "{{"
"""In the index `volume` of services, this key stands for all names with templates."""


@dataclass(frozen=True)
class StoredKind[T: StoreObject]:
    kind: type[T]
    key: str
    """The name of the field in proto/store.proto that holds an object of this kind."""
    name: Callable[[T], str] | None = None
    """Returns an object's unique name, or an empty string if the object has none."""
    ignores_case: bool = True
    indexes: Mapping[str, Callable[[T], Iterable[str]]] = field(default_factory=dict)
    """For each index, a function that returns the keys under which `View.find` finds an object."""
    finds_prefixes: bool = True
    """Whether users may refer to an object by the beginning of its id."""
    is_removed: Callable[[T], bool] = lambda _: False
    """Returns whether users have removed an object that is still stored. They do not see such an object."""
    shown_name: Callable[[T], str] = attrgetter("spec.name")
    """Returns the name in filters and events, which need not be unique."""
    labels: Callable[[T], Mapping[str, str]] = attrgetter("spec.labels")
    watched: Callable[[T], T] | None = None
    """Returns an object without the parts that watchers do not receive."""

    @property
    def noun(self) -> str:
        """The kind's name in messages."""
        return self.key.replace("_", " ")


def _secret_or_config_name(item: Secret | Config) -> str:
    return "" if item.superseded_by else item.spec.name


def _without_data(item: Secret | Config) -> Any:
    """Return `item` without its data. Secrets are confidential, and configs may be large."""
    return with_data(item, b"")


def _without_volumes(node: Node) -> Node:
    """Return `node` without its report on volumes, whose sizes and progress change often."""
    return node if node.volumes is None else changed(node, volumes=None)


def _volumes_of_node(node: Node) -> Iterable[str]:
    if node.volumes is None:
        return ()
    return [*(volume.name for volume in node.volumes.volumes), *(copy.name for copy in node.volumes.copies)]


def _with_unnamed_data(node: Node) -> Iterable[str]:
    """Return the ids of the services that have data in unnamed volumes on the node."""
    if node.volumes is None:
        return ()
    set_aside = (copy.unnamed for copy in node.volumes.copies if copy.unnamed)
    return {volume.service_id for volume in (*node.volumes.unnamed, *set_aside)}


def _keys_and_addresses(node: Node) -> Iterable[str]:
    if (tunnel := node.tunnel) is None:
        return ()
    return [item for item in (tunnel.key.hex(), tunnel.address, tunnel.next_key.hex(), tunnel.next_address) if item]


def _volumes_of_service(service: Service) -> Iterable[str]:
    mounts = service.spec.task.container.mounts
    sources = (mount.source for mount in mounts if mount.type is MountType.VOLUME and mount.source)
    return [TEMPLATED if TEMPLATED in source else source for source in sources]


def _hosts_of_service(service: Service) -> set[str]:
    return {host for route in settings_of(service.spec).routes for host in route.hosts}


def _ports_of_service(service: Service) -> set[str]:
    """Return the numbers of the published ports that the service asks for, or still has."""
    wanted = service.spec.endpoint.ports if service.spec.endpoint else ()
    return {str(port.published_port) for port in (*wanted, *service.endpoint.ports) if port.published_port}


def _main_of_service(service: Service) -> list[str]:
    sidecar = settings_of(service.spec).sidecar
    return [sidecar.main.lower()] if sidecar is not None else []


def paths_in(spec: TaskSpec) -> list[str]:
    """Return the paths on the node that a task needs: the sources of its bind mounts, and its devices."""
    binds = [normal_path(mount.source) for mount in spec.container.mounts if mount.type is MountType.BIND]
    return binds + devices_in(spec)


def devices_in(spec: TaskSpec) -> list[str]:
    options = spec.container.run_options
    sources = (normal_path(device.source) for device in host_devices(options)) if options is not None else ()
    return [source for source in sources if source.startswith("/dev/")]


def _nodes_of_volume(volume: Volume) -> Iterable[str]:
    target = volume.transfer.to_node if volume.transfer is not None and volume.transfer.is_active else ""
    reader = volume.backup_check.node_id if volume.backup_check.run_id else ""
    removers = (item.node_id for item in volume.removals)
    return filter(None, (volume.node_id, target, reader, volume.standby.place, *removers))


def without_key(image: Image) -> Image:
    return changed(image, key=b"")


def without_router_keys(router: Router) -> Router:
    account = router.acme_account
    return changed(router, acme_account=account and replace(account, key=b""))


def without_private_keys(certificate: Certificate) -> Certificate:
    order = certificate.order
    return changed(certificate, key=b"", order=order and replace(order, key=b""))


def without_url(notifier: Notifier) -> Notifier:
    """Return the notifier with only the scheme of its URL."""
    return changed(notifier, spec=replace(notifier.spec, url=notifier.spec.url.partition(":")[0].lower()))


def without_client_secret(gateway: Gateway) -> Gateway:
    """Return the gateway without its OIDC secret, and with only the first byte of the terminal's files."""
    return changed(gateway, spec=replace(gateway.spec, oidc_client_secret="", terminal=gateway.spec.terminal[:1]))


def without_values(environment: Environment) -> Environment:
    return changed(environment, variables=frozendict.fromkeys(environment.variables, ""))


_ALL: tuple[StoredKind[Any], ...] = (
    StoredKind(Cluster, "cluster"),
    StoredKind(
        Node,
        "node",
        indexes={
            "volume": _volumes_of_node,
            "tunnel": _keys_and_addresses,
            "unnamed": _with_unnamed_data,
            "version": lambda node: ["other"] if node.other_version_since else [],
        },
        shown_name=lambda node: node.spec.name or (node.description.hostname if node.description else ""),
        watched=_without_volumes,
    ),
    StoredKind(
        Network,
        "network",
        name=lambda network: "" if network.removed else network.spec.name,
        is_removed=lambda network: network.removed,
    ),
    StoredKind(
        Service,
        "service",
        name=lambda service: service.spec.name,
        indexes={
            "volume": _volumes_of_service,
            "path": lambda service: paths_in(service.spec.task),
            "image": lambda service: images_of(service.spec.task),
            "host": _hosts_of_service,
            "port": _ports_of_service,
            "domain": lambda service: set(map(wildcard_of, _hosts_of_service(service))),
            "autoscale": lambda service: (autoscale.LABEL,) if autoscale.LABEL in service.spec.labels else (),
            "network": lambda service: [reference.network_id for reference in service.spec.task.networks],
            "main": _main_of_service,
            "stack": lambda service: [service.spec.labels[STACK]] if STACK in service.spec.labels else [],
        },
    ),
    StoredKind(Secret, "secret", name=_secret_or_config_name, watched=_without_data),
    StoredKind(Config, "config", name=_secret_or_config_name, watched=_without_data),
    StoredKind(
        Task,
        "task",
        indexes={
            "volume": lambda task: [claim.volume_id for claim in task.volumes],
            "main": lambda task: [task.main.id] if task.main is not None else [],
        },
        shown_name=lambda task: task.service_name and task.name,
        labels=lambda task: task.spec.container.labels,
    ),
    StoredKind(AttachedContainer, "attached_container", shown_name=lambda item: item.name, labels=lambda _: {}),
    StoredKind(
        Volume,
        "volume",
        name=lambda volume: volume.spec.name,
        ignores_case=False,
        indexes={
            "node": _nodes_of_volume,
            "service": lambda volume: (volume.service_name,),
            "unnamed": lambda volume: [owner.service_name] if (owner := owner_of(volume.spec.name)) else [],
        },
        finds_prefixes=False,  # a mistyped name must not select another volume's data
        labels=lambda volume: volume.labels,
    ),
    StoredKind(BackupTarget, "backup_target", name=lambda target: target.spec.name),
    StoredKind(
        Image,
        "image",
        name=lambda image: reference_of(image.spec),
        indexes={
            "name": lambda image: [image.spec.name],
            "node": lambda image: [holder.node_id for holder in image.holders],
            "blob": lambda image: [blob.digest for blob in image.spec.blobs],
        },
        watched=without_key,
    ),
    StoredKind(HostPath, "path", name=lambda path: path.spec.name, ignores_case=False, finds_prefixes=False),
    StoredKind(Router, "router", shown_name=lambda _: "router", labels=lambda _: {}, watched=without_router_keys),
    StoredKind(
        Certificate,
        "certificate",
        name=lambda certificate: certificate.spec.name,
        finds_prefixes=False,
        watched=without_private_keys,
    ),
    StoredKind(
        Release,
        "release",
        name=lambda release: release.name,
        ignores_case=False,
        indexes={"stack": lambda release: [release.stack]},
        finds_prefixes=False,
        shown_name=lambda release: release.name,
        labels=lambda release: {STACK: release.stack},
        watched=lambda release: changed(release, specs=b""),
    ),
    StoredKind(Notifier, "notifier", name=lambda notifier: notifier.spec.name, watched=without_url),
    StoredKind(Team, "team", name=lambda team: team.spec.name, finds_prefixes=False),
    StoredKind(
        User,
        "user",
        name=lambda user: user.spec.name,
        indexes={"token": lambda user: [token.digest for token in user.tokens]},
        finds_prefixes=False,
    ),
    StoredKind(
        Gateway,
        "gateway",
        name=lambda _: "gateway",
        shown_name=lambda _: "gateway",
        labels=lambda _: {},
        watched=without_client_secret,
    ),
    StoredKind(
        Environment,
        "environment",
        name=attrgetter("stack"),
        ignores_case=False,
        finds_prefixes=False,
        shown_name=attrgetter("stack"),
        labels=lambda environment: {STACK: environment.stack},
        watched=without_values,
    ),
)
STORED: Mapping[type[Any], StoredKind[Any]] = {item.kind: item for item in _ALL}
KINDS: Mapping[str, Kind] = {item.key: item.kind for item in _ALL}
FIELDS: Mapping[Kind, str] = {item.kind: item.key for item in _ALL}


def kind_of(item: StoreObject) -> Kind:
    return type(item)
