"""A small model of where tasks fit. In a good file, each task reserves one CPU or none."""

from collections.abc import Collection
from dataclasses import replace

from core.model import Availability, Node, ServiceSpec, Task, TaskSpec, TaskState, TransferStep, Volume
from tests.support.cluster_sim.mixed.specs import CPU, cpus_of, has_missing_path, place_of, runs_on, stops_first
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.cluster_sim.volume_agent import names_of


def suits(node: Node, spec: TaskSpec) -> bool:
    """Return whether the node could run such a task if it ran nothing else."""
    if node.spec.availability is not Availability.ACTIVE or cpus_of(spec) > _capacity(node):
        return False
    return meets_placement(node, spec) and not has_missing_path(spec)


def meets_placement(node: Node, spec: TaskSpec) -> bool:
    if not runs_on(spec, node.description.platform.architecture):
        return False
    if spec.placement is None:
        return True
    facts = {f"node.labels.{key}=={value}" for key, value in node.spec.labels.items()}
    facts.add(f"node.role=={node.role.name.lower()}")
    return facts.issuperset(spec.placement.constraints)


def wanted_tasks(world: MixedWorld, spec: ServiceSpec) -> int:
    """Return the service's replicas. A global service has one on each node that its image suits."""
    return spec.replicas or sum(
        runs_on(spec.task, node.description.platform.architecture) for node in world.view.nodes()
    )


def nodes_for_successor(world: MixedWorld, task: Task, spec: TaskSpec) -> list[Node]:
    """Return the nodes that could run a task with `spec` as soon as `task` has stopped."""
    others = [other for other in world.containers.running.values() if not _stops_with(world, other, task)]
    nodes = _nodes_with_data(world, spec, task.slot)
    if task.volumes:  # a drained node runs such tasks until their volume has moved
        nodes = [replace(node, spec=replace(node.spec, availability=Availability.ACTIVE)) for node in nodes]
    nodes = [node for node in nodes if suits(node, spec)]
    return [node for node in nodes if _reserved_on(node, others) + cpus_of(spec) <= _capacity(node)]


def _stops_with(world: MixedWorld, other: Task, task: Task) -> bool:
    """Return whether `other` is the task, or an earlier one of its slot that was told to stop too."""
    is_stopping = (world.view.task(other.id) or other).desired_state >= TaskState.SHUTDOWN
    return other.id == task.id or (is_stopping and place_of(other) == place_of(task))


def fits_one_at_a_time(world: MixedWorld, specs: Collection[ServiceSpec]) -> bool:
    """Return whether the tasks can be replaced one by one, in any order and wherever the scheduler puts them."""
    demand = sum(_replicas(world, spec) * cpus_of(spec.task) for spec in specs)
    return all(_slot_fits(world, spec, slot + 1, demand) for spec in specs for slot in range(_replicas(world, spec)))


def fits_beside_all(world: MixedWorld, specs: Collection[ServiceSpec]) -> bool:
    """Return whether all tasks of these specs could start beside those that have a node, wherever they are put."""
    demand = sum(_replicas(world, spec) * cpus_of(spec.task) for spec in specs)
    placed = [task for task in world.view.tasks() if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING]
    for spec in specs:
        nodes = [node for node in world.view.nodes() if suits(node, spec.task)]
        if cpus_of(spec.task) and sum(_capacity(node) - _reserved_on(node, placed) for node in nodes) < demand:
            return False
    return True


def _slot_fits(world: MixedWorld, spec: ServiceSpec, slot: int, demand: int) -> bool:
    """`demand` is the number of CPUs that the whole stack reserves."""
    nodes = [node for node in _nodes_with_data(world, spec.task, slot) if suits(node, spec.task)]
    most_per_node = spec.task.placement and spec.task.placement.max_replicas
    if not nodes or (most_per_node and slot > most_per_node * len(nodes)):
        return False
    if not cpus_of(spec.task):
        return True
    spare = sum(map(_capacity, nodes)) - demand
    if not stops_first(spec):
        return spare >= 1
    own_nodes = {task.node_id for task in world.containers.of_service(spec.name) if task.slot == slot}
    return spare >= 0 or any(node.id in own_nodes for node in nodes)


def _nodes_with_data(world: MixedWorld, spec: TaskSpec, slot: int) -> list[Node]:
    """Return the node that has or gets the slot's volume; all nodes if there is none."""
    for name in names_of(Task(spec=spec, slot=slot)):
        if volume := world.view.named(Volume, name):
            is_moving = volume.transfer and volume.transfer.step in (TransferStep.STOPPING, TransferStep.FINISHING)
            return [world.view.node(volume.transfer.to_node if is_moving else volume.node_id)]
    return list(world.view.nodes())


def _replicas(world: MixedWorld, spec: ServiceSpec) -> int:
    service = world.view.service_by_name(spec.name)
    return max(spec.replicas or 1, (service and service.spec.replicas) or 1)


def _capacity(node: Node) -> int:
    return node.description.resources.nano_cpus // CPU


def _reserved_on(node: Node, tasks: list[Task]) -> int:
    return sum(cpus_of(task.spec) for task in tasks if task.node_id == node.id)
