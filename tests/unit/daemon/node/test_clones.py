"""Nodes whose state is copied to other hardware, and workers whose only manager has moved."""

import asyncio
import shutil
from contextvars import ContextVar
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, Unavailable
from pyswarm.daemon.node import clones, local, machine
from pyswarm.daemon.node_api import AlreadyInSwarm, JoinRequest
from tests.support.servers.local_nodes import local_nodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
HARDWARE = ContextVar("hardware", default="original")


@pytest.fixture
async def nodes(tmp_path, monkeypatch):
    async def leave_host_alone(*_):
        pass

    monkeypatch.setattr(machine, "read_hardware", lambda: machine.Machine(HARDWARE.get(), HARDWARE.get(), ()))
    monkeypatch.setattr(local, "_RESUME_RETRY", 0.2)
    monkeypatch.setattr(clones, "take_down", leave_host_alone)
    async with local_nodes(tmp_path, 3, monkeypatch) as made:
        yield made


def on_new_hardware(call):
    async def run():
        HARDWARE.set("new")
        await call

    return asyncio.create_task(run())


async def copy_disk(original, copy):
    """Leave the original stopped."""
    await original.stop()
    await copy.stop()
    shutil.copytree(original.folder, copy.folder, dirs_exist_ok=True)
    copy.start()
    copy._state.save(replace(copy._state.load(), advertise=copy.addr))


async def join(worker, manager, addr=""):
    token = (await manager.api.control().get_cluster()).root_ca.worker_token
    await worker.api.join(JoinRequest(worker.addr, worker.addr, remote_addrs=(addr or manager.addr,), join_token=token))


@pytest.mark.nightly
async def test_clone_of_a_sole_manager_starts_no_second_cluster_until_it_is_told_to(nodes):
    original, copy, _ = nodes
    node_id = await original.init()
    await copy_disk(original, copy)
    original.start()
    await original.api.resume()
    await eventually("the original is back", lambda: original.api.connected)
    resuming = on_new_hardware(copy.api.resume())
    await eventually("the clone is reported", lambda: original.api.view().node(node_id).clones == ("127.0.0.3",))
    assert (copy.api.manager, copy.api.status().error) == (None, clones.CLONE)
    with pytest.raises(FailedPrecondition, match="pyswarm leave"):
        await on_new_hardware(join(copy, original))
    await original.stop()
    await on_new_hardware(copy.init(force_new_cluster=True))
    await resuming
    await eventually("the clone has become the node", lambda: copy.api.connected)
    assert not machine.load_machine(copy.folder / "machine.json").is_clone


async def test_sole_manager_starts_on_new_hardware_and_its_worker_returns_after_a_join(nodes):
    old, new, worker = nodes
    await old.init()
    await join(worker, old)
    node_id = worker.api.status().node_id
    await copy_disk(old, new)
    await on_new_hardware(new.api.resume())
    await eventually("the manager leads", lambda: new.api.manager and new.api.manager.is_leader)
    with pytest.raises(Unavailable, match="keeps its managers"):
        await join(worker, new, old.addr)
    shutil.rmtree(old.folder)
    old.start()
    await old.init()
    with pytest.raises(AlreadyInSwarm):
        await join(worker, old)
    await join(worker, new)
    assert (worker.api.connected, worker.api.status().node_id) == (True, node_id)
    with pytest.raises(AlreadyInSwarm):
        await join(worker, new)
