"""Read access to the store's objects. A transaction also reads its own writes."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import cast

from core.codec import SpecKey
from core.model import (
    AttachedContainer,
    Cluster,
    Config,
    Network,
    Node,
    Secret,
    SecretOrConfig,
    SecretOrConfigKey,
    Service,
    StoreObject,
    Task,
    TaskSpec,
)
from manager.state.store.tables import Slot, Tables


class View:
    """Reads the objects in `tables`.

    Returned collections change with the store. A caller that writes while it iterates must copy them first.
    """

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def get[K: StoreObject](self, kind: type[K], object_id: str) -> K | None:
        return cast(K | None, self._tables.get(kind, object_id))

    def named[K: StoreObject](self, kind: type[K], name: str) -> K | None:
        """Return the object with this unique name."""
        return self.get(kind, self._tables.id_by_name(kind, name))

    def all[K: StoreObject](self, kind: type[K]) -> list[K]:
        return self._tables.all(kind)

    def with_id_prefix[K: StoreObject](self, kind: type[K], prefix: str) -> list[K]:
        """Return the objects whose ids begin with `prefix`."""
        return self._tables.with_id_prefix(kind, prefix)

    def find[K: StoreObject](self, kind: type[K], index: str, key: str) -> list[K]:
        """Return the objects that one of the kind's indexes (see kinds.py) has under `key`, sorted by id."""
        return self._tables.find(kind, index, key)

    @property
    def cluster(self) -> Cluster | None:
        """The only cluster object; None before the cluster is created."""
        return next(iter(self._tables.clusters.values()), None)

    def node(self, node_id: str) -> Node | None:
        return self._tables.nodes.get(node_id)

    def service(self, service_id: str) -> Service | None:
        return self._tables.services.get(service_id)

    def task(self, task_id: str) -> Task | None:
        return self._tables.tasks.get(task_id)

    def nodes(self) -> Iterable[Node]:
        return self._tables.nodes.values()

    def size(self) -> tuple[int, int]:
        """Return the numbers of nodes and tasks."""
        return len(self._tables.nodes), len(self._tables.tasks)

    def services(self) -> Collection[Service]:
        return self._tables.services.values()

    def tasks(self) -> Iterable[Task]:
        return self._tables.tasks.values()

    def service_by_name(self, name: str) -> Service | None:
        """Return the service with this name, without regard to case."""
        return self._tables.services.get(self._tables.id_by_name(Service, name))

    def network(self, network_id: str) -> Network | None:
        return self._tables.networks.get(network_id)

    def networks(self) -> Iterable[Network]:
        """Return all networks, including removed networks whose tasks have not ended yet."""
        return self._tables.networks.values()

    def network_by_name(self, name: str) -> Network | None:
        """Return the network with this name, without regard to case."""
        return self._tables.networks.get(self._tables.id_by_name(Network, name))

    def attached_container(self, attachment_id: str) -> AttachedContainer | None:
        return self._tables.attached_containers.get(attachment_id)

    def attached_containers(self) -> Iterable[AttachedContainer]:
        return self._tables.attached_containers.values()

    def attached_containers_of_node(self, node_id: str) -> list[AttachedContainer]:
        """Return the node's containers that belong to no service.

        The more such containers the whole cluster has, the longer this takes.
        """
        return [item for item in self._tables.attached_containers.values() if item.node_id == node_id]

    def secret(self, secret_id: str) -> Secret | None:
        return self._tables.secrets.get(secret_id)

    def config(self, config_id: str) -> Config | None:
        return self._tables.configs.get(config_id)

    def secrets(self) -> Iterable[Secret]:
        """Return all versions of all secrets."""
        return self._tables.secrets.values()

    def configs(self) -> Iterable[Config]:
        """Return all versions of all configs."""
        return self._tables.configs.values()

    def secret_by_name(self, name: str) -> Secret | None:
        """Return the newest version of the secret with this name, without regard to case."""
        return self._tables.secrets.get(self._tables.id_by_name(Secret, name))

    def config_by_name(self, name: str) -> Config | None:
        """Return the newest version of the config with this name, without regard to case."""
        return self._tables.configs.get(self._tables.id_by_name(Config, name))

    def secret_or_config(self, key: SecretOrConfigKey) -> SecretOrConfig | None:
        """Return a version of a secret or config."""
        kind, item_id = key
        return self.secret(item_id) if kind is Secret else self.config(item_id)

    def tasks_of_service(self, service_id: str) -> Iterable[Task]:
        return chain.from_iterable(self._tables.slots(service_id).values())

    def tasks_of_node(self, node_id: str) -> Iterable[Task]:
        return self._tables.tasks_by_node.get(node_id, {}).values()

    def slots(self, service_id: str) -> Mapping[Slot, Sequence[Task]]:
        """Return the tasks of a service by slot. The tasks of a slot are in the order of their creation."""
        return self._tables.slots(service_id)

    def tasks_of_slot(self, service_id: str, slot: Slot) -> Sequence[Task]:
        """Return the tasks of a slot. Unlike other collections, the result does not change with the store."""
        return self._tables.slots(service_id).get(slot, ())

    def spec(self, key: SpecKey) -> TaskSpec | None:
        return self._tables.spec(key)

    def spec_count(self) -> int:
        return self._tables.spec_count()

    def specs(self) -> Mapping[SpecKey, TaskSpec]:
        """Return the specs of all tasks."""
        return self._tables.specs()
