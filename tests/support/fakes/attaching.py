"""Connects containers of a fake engine to the networks of a cluster in memory.

Node and manager run their real code, but the node calls the manager directly, without a network.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from core.ids import new_id
from core.model import Task
from manager.networks.attachment_service import AttachmentsServicer
from pyswarm.daemon.attachments.service import NodeAttachments
from tests.support.data.certificates import Issuer
from tests.support.memory.memory_cluster import MemoryCluster
from worker.engine_calls.local_engine import LocalEngine
from worker.network import Attachment, NoNetworks
from worker.network.plan import mac_address, short

GATEWAY = "10.8.0.1"


class _ReadyNetworks(NoNetworks):
    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        by_network = {item.network_id: (item.address.partition("/")[0],) for item in task.addresses}
        return tuple(
            Attachment(f"pyswarm-{short(network_id)}", addresses, mac_address(addresses), GATEWAY)
            for network_id, addresses in by_network.items()
        )


class NodeContext:
    """The context of a call from the node `node_id`."""

    def __init__(self, node_id: str) -> None:
        self._certificate = Issuer().credentials(node_id).bundle.certificate

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self._certificate]}


class DirectAttachments(NodeAttachments):
    """Calls the manager's RPCs directly, as the node `node_id`."""

    def __init__(self, cluster: MemoryCluster, node_id: str, engine_url: str) -> None:
        engine = LocalEngine(engine_url)
        super().__init__(Issuer().credentials(new_id()), lambda: (), _ReadyNetworks(), engine, lambda: ["any"])
        self._context = NodeContext(node_id)
        self._servicer = AttachmentsServicer(cluster.store, cluster.replicator, _at_once)

    async def _ask[T](self, call: Callable[[Any], Awaitable[T]]) -> T:
        return await call(self)

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._servicer, name)
        return lambda request, timeout: method(request, self._context)


async def _at_once(attachment_id: str) -> None:
    """Return at once, as if all nodes knew the container's addresses."""
