"""A service with a quorum, and a cluster that runs its members."""

from dataclasses import replace

from core.model import ManagerStatus, NodeSpec, NodeState, NodeVolumes, Reachability, ServiceSpec, Task, UpdateConfig
from core.settings.quorum import LABEL
from manager.diagnosis import Code, of_service
from manager.diagnosis.risks import risks_of
from manager.transactions.nodes import update_node
from tests.support.memory.stage import make_node
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

NEEDED = "db has a quorum of 2, but only 1 of its members would be available"
MANAGERS = [replace(make_node("manager"), manager=ManagerStatus(reachability=Reachability.REACHABLE))]


def database(quorum: str = "2", replicas: int = 3, volume: str = "data-{{.Task.Slot}}", **settings) -> ServiceSpec:
    made = using(replace(mount(volume, **settings), target="/data"), replicas=replicas)
    return replace(made, labels={LABEL: quorum}, update=UpdateConfig(parallelism=0))


class Members(VolumeCluster):
    def __init__(self, wanted: ServiceSpec | None = None) -> None:
        super().__init__()
        self.add_target()
        self.db = self.deploy(wanted or database())

    def member(self, slot: int) -> Task:
        return next(task for task in self.live(self.db.id) if task.slot == slot)

    def set_health(self, slot: int, passes: bool) -> None:
        task = self.member(slot)
        self.report_status(task.node_id, task.id, replace(task.status, err="" if passes else "its check fails"))

    def lose(self, slot: int) -> None:
        self.set_state(self.member(slot).node_id, NodeState.DOWN)

    def set_node(self, slot: int, wanted: NodeSpec, force: bool = False) -> None:
        node = self.node(self.member(slot).node_id)
        self.write(lambda tx: update_node(tx, node.id, node.meta.version, wanted, (), force))
        self.settle()

    def add_node(self) -> None:
        description = replace(self.node("a").description, hostname="d")
        self.put_node(replace(make_node("d"), description=description, volumes=NodeVolumes()))
        self.settle()

    def untouched(self) -> list[int]:
        """Return the slots that still have their first task."""
        live = self.live(self.db.id)
        return sorted(task.slot for task in live if len(self.store.tasks_of_slot(self.db.id, task.slot)) == 1)

    def findings(self) -> list:
        return [item for item in of_service(self.store, self.service(self.db.id), self.now) if item.is_problem]

    def risks(self, *codes: Code) -> list:
        tx = self.store.transaction()
        try:
            return [item for item in risks_of(tx, MANAGERS, self.new_id, self.now) if item.code in codes]
        finally:
            tx.rollback()
