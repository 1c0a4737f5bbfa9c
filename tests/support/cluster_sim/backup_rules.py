"""Backs the cluster up while it changes, opens the backup, and starts a new cluster from it."""

from collections import Counter
from collections.abc import Iterator
from io import BytesIO

from core.model import Config, Network, Notifier, Secret, Service, ServiceMode, StoreObject, Volume
from manager.rules.tasks import is_live
from manager.server.recovery import with_first_node
from manager.state.backup import read_copy, write_copy
from manager.state.store import Store
from manager.state.store.kinds import KINDS
from tests.support.cluster_sim.world import World
from tests.support.memory.small_cluster import SmallCluster
from tests.support.memory.stage import make_node

_PASSPHRASE = "a passphrase of the simulation"
_FIRST_NODE = "first"
_KEPT_KINDS = (Service, Secret, Config, Network, Volume, Notifier)

Objects = dict[tuple[type, str], StoreObject]


def _objects_in(store: Store) -> Objects:
    return {(kind, item.id): item for kind in KINDS.values() for item in store.all(kind)}


class _RestoredCluster(SmallCluster):
    def __init__(self, backup: Store, original: SmallCluster) -> None:
        super().__init__()
        self.now = original.now
        for store in (self.store, self.follower):
            store.restore(store.index, backup.freeze()())
        self.write(lambda tx: with_first_node(tx, make_node(_FIRST_NODE), self.now))
        self.lead()

    def new_id(self) -> str:
        return "r" + super().new_id()[1:]  # the backup has the ids of the original's counter


class BackupRules:
    def __init__(self, world: World, outcomes: Counter[str]) -> None:
        self._world = world
        self._outcomes = outcomes

    def back_up(self, duration: int) -> None:
        """Begin a backup, whose pieces are written after `duration` (ns), and check it then."""
        store = self._world.cluster.store
        pieces, expected = write_copy(store, _PASSPHRASE), _objects_in(store)
        self._world.after(duration, lambda: self._check(pieces, expected))

    def _check(self, pieces: Iterator[bytes], expected: Objects) -> None:
        backup = read_copy(BytesIO(b"".join(pieces)), _PASSPHRASE)
        assert _objects_in(backup) == expected, "the backup differs from the state at its start"
        self._outcomes["change during a backup"] += _objects_in(self._world.cluster.store) != expected
        self._check_restore(backup)

    def _check_restore(self, backup: Store) -> None:
        cluster = _RestoredCluster(backup, self._world.cluster)
        for kind in _KEPT_KINDS:
            specs = {item.id: item.spec for item in cluster.store.all(kind)}
            assert specs == {item.id: item.spec for item in backup.all(kind)}, f"the restore changes a {kind.__name__}"
        cluster.wait(60)
        assert [node.id for node in cluster.store.nodes()] == [_FIRST_NODE]
        for task in filter(is_live, cluster.store.tasks()):
            assert backup.task(task.id) is None, f"the old task {task.id} is restored"
            assert task.node_id in ("", _FIRST_NODE), f"a new task waits for the old node {task.node_id}"
        for service in cluster.store.services():
            if service.spec.mode is ServiceMode.REPLICATED:
                slots = {task.slot for task in cluster.store.tasks_of_service(service.id)}
                assert len(slots) == service.spec.replicas, (
                    f"{service.spec.name} has {len(slots)} slots after a restore"
                )
                self._outcomes["restored service"] += 1
