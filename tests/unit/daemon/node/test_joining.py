"""Failures of `init`."""

import asyncio
import gc
import socket
from pathlib import Path

import pytest

from core.clock import MILLISECOND, SECOND
from core.errors import InvalidArgument, Unavailable
from core.model import ClusterSpec
from pyswarm.daemon.node_api import InitRequest
from tests.support.servers.local_nodes import LocalNode, local_nodes


@pytest.mark.parametrize(
    ("spec", "complaint"),
    [
        (ClusterSpec(node_cert_expiry=60 * SECOND), "expiry must be at least 1h0m0s, not 1m0s"),
        (ClusterSpec(heartbeat_period=MILLISECOND), "heartbeat period must be at least 100ms, not 1ms"),
        (ClusterSpec(name="mine"), "its name is always 'default'"),
    ],
)
async def test_init_refuses_settings_that_an_update_would_refuse(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, spec: ClusterSpec, complaint: str
) -> None:
    async with local_nodes(tmp_path, 1, monkeypatch) as (node,):
        with pytest.raises(InvalidArgument, match=complaint):
            await node.api.init(InitRequest(node.addr, node.addr, spec=spec))
        assert not certificates(node)
        await node.init()
        assert certificates(node)


async def test_failed_init_closes_its_connections_to_the_engine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    complaints: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: complaints.append(context["message"]))
    async with local_nodes(tmp_path, 1, monkeypatch) as (node,):
        host, port = node.addr.split(":")
        with socket.create_server((host, int(port))), pytest.raises(Unavailable, match="cannot listen on"):
            await node.init()
        gc.collect()  # aiohttp reports unclosed sessions when they are deleted
        assert complaints == []


def certificates(node: LocalNode) -> list[Path]:
    folder = node.folder / "certificates"
    return sorted(folder.iterdir()) if folder.exists() else []
