"""The scheduler's index of all nodes and their tasks. A pool has the suitable nodes for one set of requirements."""

from collections.abc import Callable, Container, Iterator, Mapping
from itertools import chain, islice

from core.model import Node, NodeState, Task, TaskState
from core.settings.zones import zone_of
from manager.rules.impairments import impairment_of
from manager.rules.pressure import shortages_of
from manager.rules.tasks import reserved_units
from manager.scheduler.filters import filters_for, objection_of
from manager.scheduler.node_info import Claim, Group, NodeInfo
from manager.scheduler.pool import Pool
from manager.scheduler.requirements import ANYTHING, Requirements, RequirementsCache

MAX_POOLS = 32
"""With more pools, each change of a node is slower. With fewer, pools are rebuilt more often."""
SEARCHED_SHARE = 10
"""`Nodes.lightest` visits at most one in SEARCHED_SHARE nodes."""

_NOWHERE: Mapping[NodeInfo, int] = {}


class Nodes:
    def __init__(self, cache: RequirementsCache, is_suspect: Callable[[str], bool]) -> None:
        self._cache = cache
        self._is_suspect = is_suspect
        self._nodes: dict[str, NodeInfo] = {}
        self._pools: dict[Requirements, Pool] = {}
        """The least recently used pool comes first."""
        self._latest: Pool | None = None
        self._last_claim: Claim | None = None
        """Tasks with equal claims share one object if they are placed one after another. This saves memory."""
        self._copies: dict[Group, dict[NodeInfo, int]] = {}
        self._changed: set[str] = set()
        self._kept_room: dict[str, NodeInfo] = {}
        """Maps the ids of tasks without a node to the nodes that keep room for them."""
        self.suspects: set[NodeInfo] = set()
        self.under_pressure: set[NodeInfo] = set()
        """The nodes that lack disk space, inodes, memory or process ids."""
        self.impaired: set[NodeInfo] = set()
        self.with_zone: set[NodeInfo] = set()

    def __iter__(self) -> Iterator[NodeInfo]:
        return iter(self._nodes.values())

    def get(self, node_id: str) -> NodeInfo | None:
        return self._nodes.get(node_id)

    def copies(self, group: Group) -> Mapping[NodeInfo, int]:
        """Count the group's tasks on each node."""
        return self._copies.get(group, _NOWHERE)

    def has_task(self, service_id: str) -> bool:
        """Return whether the service has a task on a node that is not down."""
        nodes = chain(self.copies((service_id, False)), self.copies((service_id, True)))
        return any(info.node.status.state is not NodeState.DOWN for info in nodes)

    def pool(self, requirements: Requirements) -> Pool:
        latest = self._latest
        if latest is not None and latest.requirements is requirements:
            return latest
        pool = self._pools.pop(requirements, None)
        if pool is None:
            if len(self._pools) >= MAX_POOLS:
                del self._pools[next(iter(self._pools))]
            pool = Pool(requirements, self._nodes.values())
            pool.changed = False
        self._pools[requirements] = self._latest = pool
        return pool

    def lightest(
        self, requirements: Requirements, group: Group, wanted: int, skip: Container[NodeInfo]
    ) -> list[NodeInfo]:
        """Return the nodes that should get the first `wanted` tasks.

        Do not create a pool, because a new pool would check all nodes. Return an empty list if the requirements
        have a pool, or if too few of the visited nodes are suitable.
        """
        limit = len(self._nodes) // SEARCHED_SHARE
        if requirements in self._pools or wanted > limit:
            return []
        filters, copies = filters_for(requirements), self.copies(group)
        suitable = (
            node
            for node in islice(self.pool(ANYTHING).by_load(), limit)
            if node not in copies and node not in skip and objection_of(node, requirements, filters) is None
        )
        found = list(islice(suitable, wanted))
        return found if len(found) == wanted else []

    def drain_changes(self) -> Changes:
        changes = Changes(self._changed, self._pools)
        self._changed = set()
        return changes

    def put(self, node: Node) -> NodeInfo:
        info = self._nodes.get(node.id)
        if info is None:
            info = self._nodes[node.id] = NodeInfo(node)
        else:
            info.update(node)
        (self.impaired.add if impairment_of(node) else self.impaired.discard)(info)
        (self.with_zone.add if zone_of(node) else self.with_zone.discard)(info)
        if shortages_of(node):
            self.under_pressure.add(info)
        else:
            self.under_pressure.discard(info)
        self._refresh_pools(info)
        return info

    def drop(self, node_id: str) -> None:
        info = self._nodes.pop(node_id, None)
        if info is None:
            return
        for claim in info.claims.values():
            if claim.counts:
                self._count(info, claim.group, -1)
        for pool in self._pools.values():
            pool.remove(info)
        self.suspects.discard(info)
        self.impaired.discard(info)
        self.with_zone.discard(info)
        self.under_pressure.discard(info)
        self._changed.add(node_id)

    def update_suspect(self, info: NodeInfo) -> None:
        """Update whether the node's connection is broken. While it is broken, the node gets no tasks."""
        suspect = self._is_suspect(info.id)
        if suspect is not info.suspect:
            info.suspect = suspect
            (self.suspects.add if suspect else self.suspects.discard)(info)
            self._refresh_pools(info)

    def observe(self, task: Task) -> None:
        info = self._nodes.get(task.node_id)
        if info is None:
            return
        claim = info.claims.get(task.id)
        if not TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING:
            if claim is not None:
                self._release(info, task.id)
            return
        if claim is None:
            self.place(task, info, self._cache.of(task))
            return
        changed = claim._replace(counts=task.desired_state < TaskState.SHUTDOWN, is_on_trial=task.is_on_trial)
        if (changed.counts, changed.is_on_trial) == (claim.counts, claim.is_on_trial):
            return
        info.claims[task.id] = changed
        if claim.counts:
            self._change_load(info, claim.group, -1)
        if changed.counts:
            self._change_load(info, changed.group, 1)
        if claim.requirements.max_replicas:
            self._resources_freed(info)

    def place(self, task: Task, info: NodeInfo, requirements: Requirements) -> None:
        """Reserve the task's resources on the node. The node must not have a claim of this task yet."""
        counts = task.desired_state < TaskState.SHUTDOWN
        claim = Claim(task.service_id, requirements, reserved_units(task), counts, task.is_on_trial, task.replaces)
        if self._last_claim is None or claim != self._last_claim:
            self._last_claim = claim
        info.hold(task.id, self._last_claim)
        if counts:
            self._change_load(info, claim.group, 1)

    def keep_room(self, task: Task, node_id: str, requirements: Requirements) -> None:
        """Reserve the resources of a waiting task on this node alone; on none if `node_id` is empty."""
        info = self._nodes.get(node_id)
        if self._kept_room.get(task.id) is info:
            return
        self.free_kept_room(task)
        if info is not None:
            self._kept_room[task.id] = info
            self.place(task, info, requirements)

    def free_kept_room(self, task: Task) -> None:
        info = self._kept_room.pop(task.id, None)
        if info is not None and self._nodes.get(info.id) is info:
            self._release(info, task.id)

    def forget(self, task: Task) -> None:
        """Release the resources of a deleted task."""
        info = self._nodes.get(task.node_id)
        if info is not None and task.id in info.claims:
            self._release(info, task.id)

    def _release(self, info: NodeInfo, task_id: str) -> None:
        claim = info.release(task_id)
        if claim.counts:
            self._change_load(info, claim.group, -1)
        self._resources_freed(info)

    def _change_load(self, info: NodeInfo, group: Group, change: int) -> None:
        info.load += change
        self._count(info, group, change)
        for pool in self._pools.values():
            pool.reload(info)

    def _resources_freed(self, info: NodeInfo) -> None:
        """Let waiting tasks be checked again."""
        for pool in self._pools.values():
            pool.resources_freed(info)
        self._changed.add(info.id)

    def _count(self, info: NodeInfo, group: Group, change: int) -> None:
        copies = self._copies.setdefault(group, {})
        count = copies.get(info, 0) + change
        if count:
            copies[info] = count
            return
        copies.pop(info, None)
        if not copies:
            del self._copies[group]

    def _refresh_pools(self, info: NodeInfo) -> None:
        for pool in self._pools.values():
            pool.update(info)
        self._changed.add(info.id)


class Changes:
    """Shows which waiting tasks must be checked again."""

    def __init__(self, node_ids: set[str], pools: Mapping[Requirements, Pool]) -> None:
        self._nodes = node_ids
        self._known = frozenset(pools)
        self._pools = frozenset(requirements for requirements, pool in pools.items() if pool.changed)
        for pool in pools.values():
            pool.changed = False

    def __bool__(self) -> bool:
        return bool(self._nodes or self._pools)

    def affects(self, waits_on: Requirements | str) -> bool:
        """Return whether the tasks that wait for `waits_on` must be checked again. `waits_on` is a node's id or
        requirements. Any change affects requirements without a pool."""
        if isinstance(waits_on, str):
            return waits_on in self._nodes
        return waits_on in self._pools or (waits_on not in self._known and bool(self._nodes))
