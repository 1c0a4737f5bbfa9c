"""A `Site` whose nodes can stall."""

from dataclasses import replace

from core.model import NodeSpec, Role, Task, TaskState
from core.settings.releases import ACTIVE, State
from manager.diagnosis import of_service
from manager.dispatcher.nodes import Machine, register
from manager.transactions.nodes import remove_node
from tests.support.memory.releases import release_of
from tests.support.memory.site import Site
from tests.support.memory.small_cluster import SmallCluster

PROMOTED = NodeSpec(role=Role.MANAGER)


class Stalling(Site):
    def change_node(self, node_id: str, **fields) -> None:
        """Change the node. Unlike in `Site`, tasks change their states only in `run`."""
        SmallCluster.change_node(self, node_id, **fields)

    def stall(self, node_id: str) -> None:
        """Freeze the states of the node's tasks, and mark the node as down."""
        self.keeps_running |= {task.id for task in self.store.tasks_of_node(node_id)}
        self.miss_heartbeats(node_id)

    def resume(self, node_id: str) -> None:
        self.keeps_running.clear()
        self.reconnect(node_id)

    def report_engine(self, node_id: str, error: str) -> None:
        """Register the node as its agent does when the engine fails or, with an empty error, responds again."""
        node = self.node(node_id)
        description = replace(node.description, engine_error=error)
        self.write(lambda tx: register(tx, node_id, description, Machine(addr=node.status.addr), self.now))
        self.settle()

    def only(self, name: str) -> Task:
        (task,) = (task for task in self.tasks(self.named(name).id) if task.status.state <= TaskState.RUNNING)
        return task

    def wanted(self, name: str) -> list[str]:
        tasks = self.tasks(self.named(name).id)
        return [task.id for task in tasks if task.desired_state < TaskState.SHUTDOWN]

    def findings(self, name: str) -> str:
        return "\n".join(
            f"{item.message}; {item.advice}" for item in of_service(self.store, self.named(name), self.now)
        )

    def follow_advice(self, name: str) -> None:
        """Remove the node that the service's finding names, without `--force`."""
        (finding,) = (item for item in of_service(self.store, self.named(name), self.now) if item.command)
        node_id = finding.command.removeprefix("pyswarm node rm ")
        if "demote it" in finding.remedy:
            self.change_node(node_id, spec=NodeSpec(role=Role.WORKER), role=Role.WORKER)
        self.write(lambda tx: remove_node(tx, node_id, False, (), self.now))
        self.run(15)


def deployed(*specs) -> Stalling:
    site = Stalling()
    assert site.deploy(*specs).state == State.SUCCEEDED
    site.seen.clear()
    return site


def always_served(site: Site) -> bool:
    return all(of_route and of_port for of_route, of_port in site.seen)


def three_nodes():
    site = Stalling()
    site.put_node(replace(site.node("node-0"), id="node-2"))
    return site


def seconds_while(site, condition):
    """Run release 2 to its end. Return for how many seconds the condition held."""
    seconds = 0
    while release_of(site, 2).state in ACTIVE:
        site.run(1)
        seconds += bool(condition())
    return seconds
