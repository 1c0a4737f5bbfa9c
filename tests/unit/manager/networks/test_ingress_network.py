"""The creation of the ingress network."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from manager.server.levels import LevelKeeper
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager


@pytest.mark.parametrize(("supported", "networks"), [(2, []), (3, ["ingress"])])
async def test_ingress_network_is_created_when_all_managers_support_networks(supported: int, networks: list[str]):
    manager = OneManager(ManualClock())
    await manager.create_cluster()
    await manager.change(lambda tx: tx.update(replace(manager.cluster, level=1)))
    raft = SimpleNamespace(levels=SimpleNamespace(lowest=supported, required=1))
    risen = asyncio.Event()
    manager.store.watch(lambda commit: risen.set())
    keeper = asyncio.create_task(LevelKeeper(manager.store, manager.replicator, raft).run())
    try:
        async with asyncio.timeout(60):
            await risen.wait()
    finally:
        keeper.cancel()
    assert manager.cluster.level == supported
    assert [network.spec.name for network in manager.store.networks() if network.spec.ingress] == networks
