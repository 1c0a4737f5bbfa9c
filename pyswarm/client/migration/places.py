"""Decides on which nodes the services of a handover must run, so that none starts without its data."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from core.errors import FailedPrecondition
from core.words import pluralize
from pyswarm.client.migration.handover import BACK, MOVE, Direction, Step, has_returned, is_active
from pyswarm.client.migration.mounts import Data, data_of
from pyswarm.client.migration.nodes import hostnames, is_native, is_ready, matching_nodes
from pyswarm.client.migration.pins import Pins, pins_of, pins_to
from pyswarm.client.migration.state import ClusterState, State
from pyswarm.client.migration.tasks import running_tasks, wanted_count
from pyswarm.client.stopping import resumed

_CHANGING_IDS = (".Service.ID", ".Node.ID")


class Place(NamedTuple):
    """The pins of a service in each cluster."""

    swarm: Pins = Pins()
    own: Pins = Pins()


class Places(NamedTuple):
    services: Mapping[str, Place]
    homes: Mapping[str, str]
    """The volumes that must get a home before a service stops, each with the id of pyswarm's node."""


def places_of(
    state: State, direction: Direction, steps: Sequence[Step], homes: Mapping[str, str], one_way: bool = False
) -> Places:
    """Return where the data is. Raises FailedPrecondition if that is unknown, or if the target cannot start there.

    `homes` has pyswarm's node for each volume and path with a home. With `one_way`, it is accepted that Swarm could
    not return to the data.
    """
    finder = _Finder(state, direction, homes)
    nodes = {step.name: finder.nodes(step) for step in steps}
    adopted = finder.new_homes(steps, nodes) if direction == MOVE else {}
    for step in steps:
        if step.is_prepared and nodes[step.name]:
            finder.check(step, nodes[step.name], one_way)
    return Places({step.name: finder.place(step, nodes[step.name], {**homes, **adopted}) for step in steps}, adopted)


class _Finder:
    """All node ids are those of pyswarm, unless a name says otherwise."""

    def __init__(self, state: State, direction: Direction, homes: Mapping[str, str]) -> None:
        self._state, self._direction, self._homes = state, direction, homes
        self._own_ids = {swarm_id: node["ID"] for swarm_id, node in matching_nodes(state).items()}
        self._swarm_ids = {own_id: swarm_id for swarm_id, own_id in self._own_ids.items()}
        self._source, self._target = direction.clusters(state)

    def nodes(self, step: Step) -> frozenset[str]:
        """Return the nodes with the service's data; none if it has no such data, or no tasks."""
        name = step.name
        if not self._data(name):
            return frozenset()
        if not step.is_prepared:
            return self._recorded(self._state.swarm, name)
        has_one_place = step.replicas in (0, 1) or any(data.is_per_slot for data in self._data(name))
        homes = frozenset(self._homes[item] for item in self._names(step) if item in self._homes)
        if self._direction == BACK and homes and has_one_place and step.replicas is not None:
            return homes
        if self._runs(name):
            return self._converted(self._source, name, [task["NodeID"] for task in running_tasks(self._source, name)])
        recorded = self._recorded(self._target, name)
        tasks = self._source.tasks_of(name) if is_active(self._source, name) else ()
        used = [task["NodeID"] for task in tasks if (task["Status"].get("ContainerStatus") or {}).get("ContainerID")]
        may_have_moved = self._direction == BACK or has_returned(self._state, name)
        is_outdated = may_have_moved and not self._converted(self._source, name, used) <= recorded
        if step.replicas != 0 and (is_outdated or not (recorded or not is_active(self._source, name))):
            raise FailedPrecondition(
                f"cannot tell which nodes have the data of {name}, because not all its tasks run in "
                f"{self._direction.source}: repeat this command when they run"
            )
        return recorded

    def new_homes(self, steps: Sequence[Step], nodes: Mapping[str, frozenset[str]]) -> dict[str, str]:
        """Return the homes of the volumes that pyswarm binds: those that a single task writes."""
        users = [
            (step, data, data.name_in(task["Slot"]), self._own_ids[task["NodeID"]])
            for step in steps
            if step.is_prepared and step.replicas and nodes[step.name] and self._runs(step.name)
            for task in running_tasks(self._source, step.name)
            for data in self._data(step.name)
            if data.can_have_home
        ]
        homes = {
            volume: node
            for step, data, volume, node in users
            if data.is_written and (step.replicas == 1 or data.is_per_slot)
        }
        for step, _, volume, node in users:
            if homes.get(volume, node) != node:
                raise FailedPrecondition(
                    f"{step.name} uses volume {volume} on {self._host(node)}, and another service has other data "
                    f"under this name on {self._host(homes[volume])}. pyswarm would run both on one node: give them "
                    "different volumes, or constraints for the same node"
                )
        return homes

    def check(self, step: Step, nodes: Collection[str], one_way: bool) -> None:
        """Raise FailedPrecondition unless the target can start each task with its data."""
        name, title = step.name, self._direction.target
        for data in self._data(name):
            if any(field in data.source for field in _CHANGING_IDS):
                raise FailedPrecondition(
                    f"{name} mounts {data.source}, and the id in it is another one in {title}: use a name without ids"
                )
            if data.is_per_slot:
                self._check_slots(step, data, nodes, one_way)
        if self._direction == MOVE and step.replicas and self._runs(name):
            self._check_homes(step)
        if step.replicas == 1 and len(nodes) > 1:
            raise FailedPrecondition(f"the data of {name} is on several nodes: use `pyswarm volume move` first")
        if native := [node["ID"] for node in self._state.own.nodes if node["ID"] in nodes and is_native(node)]:
            raise FailedPrecondition(
                f"the data of {name} is on {self._host(native[0])}, where pyswarm has the native executor, which sees "
                "neither the volumes nor the containers of Swarm: change the executor of that node to docker"
            )
        usable = {
            node["ID"] for node in self._target.nodes if is_ready(node) and node["Spec"]["Availability"] == "active"
        }
        for node in sorted(nodes) if step.replicas != 0 else ():
            if (node if self._direction == MOVE else self._swarm_ids.get(node)) not in usable:
                raise FailedPrecondition(
                    f"the data of {name} is on {self._host(node)}, which is not a ready and active node of {title}: "
                    "change that, and repeat this command"
                )

    def _check_homes(self, step: Step) -> None:
        """Refuse to replace a home: its data may be the right one, or belong to another service."""
        used: dict[str, set[str]] = {}
        for task in running_tasks(self._source, step.name):
            for data in self._data(step.name):
                used.setdefault(data.name_in(task["Slot"]), set()).add(self._own_ids[task["NodeID"]])
        for source, nodes in used.items():
            if source in self._homes and self._homes[source] not in nodes:
                host, home = self._host(min(nodes)), self._host(self._homes[source])
                noun = "path" if source.startswith("/") else "volume"
                raise FailedPrecondition(
                    f"{step.name} uses {source} on {host}, but its home in pyswarm is {home}. "
                    f"If {host} has the right data, run `pyswarm {noun} adopt {source} --node {host}`"
                )

    def _check_slots(self, step: Step, data: Data, nodes: Collection[str], one_way: bool) -> None:
        name = step.name
        slots = sorted(task.get("Slot", 0) for task in running_tasks(self._source, name)) if self._runs(name) else []
        if step.replicas and slots != list(range(1, len(slots) + 1)):
            raise FailedPrecondition(
                f"{name} has the slots {', '.join(map(str, slots))}, but {self._direction.target} would number "
                f"them from 1, so tasks would get other data in {data.source}: scale it up until no slot is missing"
            )
        if len(nodes) < 2:
            return
        problem = (
            f"each slot of {name} has its own {data.source}, on {len(nodes)} {pluralize(len(nodes), 'node')} in all"
        )
        if not data.can_have_home or not data.is_written:
            raise FailedPrecondition(
                f"{problem}, and no constraint can keep a slot on its node: use one service for each"
            )
        if self._direction == BACK:
            raise FailedPrecondition(
                f"{problem}, and Swarm cannot start a slot on a certain node: first bring the volumes to one node with "
                "`pyswarm volume move`"
            )
        if not one_way:
            raise FailedPrecondition(
                f"{problem}. Swarm cannot start a slot on a certain node, so `migrate back` would work only after you "
                "have moved the volumes to one node. To accept that, add --one-way"
            )

    def place(self, step: Step, nodes: Collection[str], homes: Collection[str]) -> Place:
        is_global = step.replicas is None
        swarm_ids = [self._swarm_ids[node] for node in nodes if node in self._swarm_ids]
        own = pins_to(nodes, hostnames(self._state.own), is_global)
        follows_homes = all(data.can_have_home for data in self._data(step.name)) and self._names(step) <= set(homes)
        if follows_homes and not is_global and (step.replicas == 1 or self._has_slots(step.name)):
            own = Pins(own.nodes)
        return Place(pins_to(swarm_ids, hostnames(self._state.swarm), is_global), own)

    def _has_slots(self, name: str) -> bool:
        return all(data.is_per_slot for data in self._data(name))

    def _data(self, name: str) -> list[Data]:
        return [data for data in data_of(self._target.services[name]["Spec"]) if data.is_local]

    def _names(self, step: Step) -> set[str]:
        return {data.name_in(slot + 1) for data in self._data(step.name) for slot in range(step.replicas or 1)}

    def _runs(self, name: str) -> bool:
        source = self._source
        return is_active(source, name) and len(running_tasks(source, name)) >= wanted_count(source, name) > 0

    def _recorded(self, cluster: ClusterState, name: str) -> frozenset[str]:
        return self._converted(cluster, name, pins_of(resumed(cluster.services[name]["Spec"])).nodes)

    def _converted(self, cluster: ClusterState, name: str, ids: Collection[str]) -> frozenset[str]:
        if cluster is self._state.own:
            return frozenset(ids)
        if missing := sorted(set(ids) - self._own_ids.keys()):
            host = hostnames(cluster).get(missing[0], missing[0])
            raise FailedPrecondition(
                f"the data of {name} is on {host}, which is no node of pyswarm: run `pyswarm join` there"
            )
        return frozenset(self._own_ids[node] for node in ids)

    def _host(self, node_id: str) -> str:
        return hostnames(self._state.own).get(node_id, node_id)
