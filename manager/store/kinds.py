"""The kinds of objects in the store, with their unique names and their indexes."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from core.model import (
    AttachedContainer,
    BackupTarget,
    Cluster,
    Config,
    MountType,
    Network,
    Node,
    Secret,
    Service,
    StoreObject,
    Task,
    Volume,
)

Kind = type[StoreObject]
T = TypeVar("T", bound=StoreObject)

TEMPLATED = "{{"
"""In the index `volume` of services, this key stands for all names with templates."""


@dataclass(frozen=True)
class StoredKind(Generic[T]):
    kind: type[T]
    key: str
    """The name of the field in proto/store.proto that holds an object of this kind."""
    name: Callable[[T], str] | None = None
    """Returns an object's unique name, or an empty string if the object has none."""
    ignores_case: bool = True
    indexes: Mapping[str, Callable[[T], Iterable[str]]] = field(default_factory=dict)
    """For each index, a function that returns the keys under which `View.find` finds an object."""


def _dependency_name(item: Secret | Config) -> str:
    return "" if item.superseded_by else item.spec.name


def _volumes_of_node(node: Node) -> Iterable[str]:
    if node.volumes is None:
        return ()
    return [*(volume.name for volume in node.volumes.volumes), *(copy.name for copy in node.volumes.copies)]


def _volumes_of_service(service: Service) -> Iterable[str]:
    mounts = service.spec.task.container.mounts
    sources = (mount.source for mount in mounts if mount.type is MountType.VOLUME and mount.source)
    return [TEMPLATED if TEMPLATED in source else source for source in sources]


def _nodes_of_volume(volume: Volume) -> Iterable[str]:
    target = volume.transfer.to_node if volume.transfer is not None and volume.transfer.is_active else ""
    return filter(None, (volume.node_id, target, volume.standby.place, *(item.node_id for item in volume.removals)))


_ALL: tuple[StoredKind[Any], ...] = (
    StoredKind(Cluster, "cluster"),
    StoredKind(Node, "node", indexes={"volume": _volumes_of_node}),
    StoredKind(Network, "network", name=lambda network: "" if network.removed else network.spec.name),
    StoredKind(Service, "service", name=lambda service: service.spec.name, indexes={"volume": _volumes_of_service}),
    StoredKind(Secret, "secret", name=_dependency_name),
    StoredKind(Config, "config", name=_dependency_name),
    StoredKind(Task, "task", indexes={"volume": lambda task: [claim.volume_id for claim in task.volumes]}),
    StoredKind(AttachedContainer, "attached_container"),
    StoredKind(
        Volume, "volume", name=lambda volume: volume.spec.name, ignores_case=False, indexes={"node": _nodes_of_volume}
    ),
    StoredKind(BackupTarget, "backup_target", name=lambda target: target.spec.name),
)
STORED: Mapping[Kind, StoredKind[Any]] = {item.kind: item for item in _ALL}
KINDS: Mapping[str, Kind] = {item.key: item.kind for item in _ALL}
FIELDS: Mapping[Kind, str] = {item.kind: item.key for item in _ALL}


def kind_of(item: StoreObject) -> Kind:
    return type(item)
