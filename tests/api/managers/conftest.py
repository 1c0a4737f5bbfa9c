"""Real managers and workers in this process, each with the pyswarm command."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyswarm.daemon.node import leaving
from tests.api.managers.served_nodes import ServedNode
from tests.support.servers.api_server import serve
from tests.support.servers.local_nodes import local_nodes


@pytest.fixture(autouse=True)
def _keep_firewall(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a node that leaves from changing this machine's firewall."""
    monkeypatch.setattr(leaving, "remove_networks", AsyncMock())
    monkeypatch.setattr(leaving, "remove_from_kernel", Mock())


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[ServedNode]]:
    """Return three nodes outside any cluster."""
    async with local_nodes(tmp_path, 3, monkeypatch) as found, AsyncExitStack() as stack:
        served = []
        for node in found:
            path = node.folder.with_suffix(".sock")
            served.append(ServedNode(node, path, await stack.enter_async_context(serve(node.api, path))))
        yield served
