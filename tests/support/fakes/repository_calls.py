"""A worker's calls about backup repositories, without a network."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from core.errors import PyswarmError
from manager.state.store import View
from manager.storage.repository_service import RepositoriesServicer
from pyswarm.daemon.node.repository_keys import ManagerCalls, ManagerRestic
from tests.support.fakes.attaching import NodeContext
from worker.volumes.interfaces import VolumeError


class DirectManagerCalls(ManagerCalls):
    """Calls the manager's RPCs directly, as the node `node_id`."""

    def __init__(self, view: View, node_id: str, cache: Path) -> None:
        self._context = NodeContext(node_id)
        self._servicer = RepositoriesServicer(view, ManagerRestic(cache))

    async def _call(self, call: Callable[[Any], Awaitable[Any]]) -> Any:
        try:
            return await call(self)
        except PyswarmError as error:
            raise VolumeError(error.message) from None

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._servicer, name)
        return lambda request, timeout: method(request, self._context)
