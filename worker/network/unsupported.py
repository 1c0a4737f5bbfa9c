"""The networks of a host whose kernel cannot connect containers on different nodes."""

from collections.abc import Mapping

from core.linux.host_changes import HostChanges, Part
from core.model import NetworkAck, NetworkError, NetworkUpdate, Task
from core.model.status import NodeReport, ReportCode
from worker.network import Attachment, Standalone
from worker.network.engine import OwnBridges
from worker.network.state import KnownNetwork
from worker.task_errors import TaskError


class UnsupportedNetworks:
    """Implements worker.network.Networks on a host that cannot have networks. `problem` is the reason."""

    features: tuple[str, ...] = ()
    known: tuple[KnownNetwork, ...] = ()
    host_subnets: tuple[str, ...] = ()
    host_routes: tuple[str, ...] = ()
    far_nodes: Mapping[str, int] = frozendict()
    errors: tuple[str, ...] = ()
    encryption_problem = ""
    data_path = None

    def __init__(self, problem: str, bridges: OwnBridges | None = None) -> None:
        self._bridges = bridges
        self._problem = problem
        self.problems = (NodeReport(ReportCode.HOST, problem),) if problem else ()

    async def run(self) -> None: ...

    async def watch_tunnel(self) -> None: ...

    async def watch_data_path(self) -> None: ...

    def set_certificate(self, certificate: bytes) -> None: ...

    async def repair(self, changes: HostChanges) -> set[Part]:
        return await self._bridges.repair(changes) if self._bridges is not None else set()

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        ids = dict.fromkeys(change.network_id for change in update.changes)
        return NetworkAck(update.version, tuple(NetworkError(item, self._problem) for item in ids))

    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        if task.spec.networks:
            raise TaskError(f"tasks on this node cannot use networks: {self._problem}")
        return ()

    async def set_standalone(self, containers: Mapping[str, Standalone]) -> None: ...

    async def remove(self) -> None: ...

    async def close(self) -> None: ...
