"""Changes of a machine's address while its daemon runs."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from pyswarm.daemon.node import addresses, local
from pyswarm.daemon.node_api import JoinRequest, ReconnectRequest
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
Interfaces = dict[str, list[str]]


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[LocalNode]]:
    async with local_nodes(tmp_path, 3, monkeypatch) as made:
        yield made


@pytest.fixture
def interfaces(nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch) -> Interfaces:
    """Replace the machine's interfaces. Each node's address gets its own interface: eth0, eth1 and so on."""
    made = {f"eth{number}": [node.addr.partition(":")[0]] for number, node in enumerate(nodes)}
    monkeypatch.setattr(addresses, "interface_addresses", lambda: dict(made))
    monkeypatch.setattr(local, "_ADDRESS_SECONDS", 0.1)
    monkeypatch.setattr(local, "_RECHECK_SECONDS", 0.1)  # the kernel reports no change of these interfaces
    return made


def known_addresses(asked: LocalNode, node_id: str) -> tuple[str, str, bool]:
    """Return a node's address, its Raft address and its reachability, as stored by the manager `asked`."""
    assert asked.api.manager is not None
    node = asked.api.manager.store.node(node_id)
    assert node is not None
    (member,) = [member for member in asked.api.manager.members if member.node_id == node_id]
    return node.status.addr, member.addr, member.reachable


@pytest.mark.parametrize("advertised", ["127.0.0.4", "eth2"])
async def test_new_address_of_a_manager_is_stored_in_the_cluster(
    nodes: list[LocalNode], interfaces: Interfaces, advertised: str
) -> None:
    first, second, moving = nodes
    await first.init()
    await second.join_as_manager(first)
    token = (await first.api.control().get_cluster()).root_ca.manager_token
    await moving.api.join(JoinRequest(advertised, moving.addr, remote_addrs=(first.addr,), join_token=token))
    node_id = moving.api.status().node_id
    expected = ("127.0.0.14", moving.addr.replace("127.0.0.4", "127.0.0.14"), True)
    following = asyncio.create_task(moving.api.follow_address())
    try:
        await eventually("the interfaces are saved", (moving.folder / "interfaces.json").exists)
        interfaces["eth2"] = ["127.0.0.14"]
        await eventually("the new address reaches the cluster", lambda: known_addresses(first, node_id) == expected)
    finally:
        following.cancel()
    await moving.stop()
    moving.start()
    await moving.api.resume()
    assert moving.api.status().addr == "127.0.0.14"


async def test_manager_keeps_running_if_its_address_disappears(nodes: list[LocalNode], interfaces: Interfaces) -> None:
    (node, *_) = nodes
    await node.init()
    manager = node.api.manager
    following = asyncio.create_task(node.api.follow_address())
    del interfaces["eth0"]
    await asyncio.sleep(1)
    following.cancel()
    assert node.api.manager is manager
    assert node.api.status().addr == node.addr.partition(":")[0]


@pytest.mark.parametrize("told", [(0, 1, 2), (0,)], ids=["all-addresses", "only-the-first"])
async def test_managers_that_have_all_moved_find_each_other(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch, told: tuple[int, ...]
) -> None:
    monkeypatch.setattr(local, "_RECONNECT_SECONDS", 0.1)
    await nodes[0].init()
    for node in nodes[1:]:
        await node.join_as_manager(nodes[0])
    for node in nodes:
        await node.stop()
        node.addr = node.addr.replace("127.0.0.", "127.0.1.")
    for node in nodes:
        node.start()
        await node.api.resume()
        request = ReconnectRequest(tuple(nodes[number].addr for number in told), advertise_addr=node.addr)
        await node.api.reconnect(request)

    def has_moved(node: LocalNode) -> bool:
        members = node.api.manager.members if node.api.manager is not None else ()
        reached = {member.addr for member in members if member.reachable}
        return node.api.connected and reached == {other.addr for other in nodes}

    await eventually("all managers have the new addresses", lambda: all(map(has_moved, nodes)))
