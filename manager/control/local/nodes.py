"""The calls for nodes."""

from core.model import (
    Node,
    NodeSpec,
)
from manager.control.api import Filters
from manager.control.local.base import in_steps
from manager.control.local.objects import ObjectCalls
from manager.networks.encryption_problems import with_encryption_problems
from manager.networks.overlaps import with_overlaps
from manager.state.lookup import find_node
from manager.transactions import nodes
from manager.validation import (
    validate_node_spec,
)

_NODES_PER_STEP = 1_000


class NodeCalls(ObjectCalls):
    async def list_nodes(self, filters: Filters) -> list[Node]:
        stored = await self.list_objects(Node, filters)
        members = {member.node_id: member for member in self._members()}
        found: list[Node] = []
        async for part in in_steps(stored, _NODES_PER_STEP):
            with_status = [nodes.with_manager_status(node, members.get(node.id)) for node in part]
            found += self._with_problems(with_status)
        return found

    async def get_node(self, ref: str) -> Node:
        await self._read_barrier()
        return self._with_problems([self._with_status(find_node(self._store, ref))])[0]

    async def update_node(self, node_id: str, version: int, spec: NodeSpec, force: bool = False) -> Node:
        validate_node_spec(spec)
        await self._replicator.update(lambda tx: nodes.update_node(tx, node_id, version, spec, self._members(), force))
        return self._with_status(self._written(Node, node_id))

    async def remove_node(self, ref: str, force: bool) -> None:
        now = self._clock.now()
        await self._replicator.update(lambda tx: nodes.remove_node(tx, ref, force, self._members(), now))

    def _with_problems(self, found: list[Node]) -> list[Node]:
        return with_encryption_problems(self._store, with_overlaps(found, self._store.networks()))

    def _with_status(self, node: Node) -> Node:
        return nodes.with_manager_status(node, next((one for one in self._members() if one.node_id == node.id), None))
