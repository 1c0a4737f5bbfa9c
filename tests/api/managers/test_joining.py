"""`init` and `join` with invalid tokens and addresses. The ids refer to docs/internals/swarm-behaviour.md."""

import pytest

from tests.api.managers.served_nodes import ServedNode


async def refusal(node: ServedNode, token: str, address: str) -> str:
    """Return the error of a join, and check that the node has stayed outside the cluster."""
    refused = await node.try_to_join(token, address)
    assert (refused.exit, await state_of(node)) == (1, "inactive")
    return refused.stderr


async def state_of(node: ServedNode) -> str:
    return (await node.get("/info"))["Swarm"]["LocalNodeState"]


async def test_init_with_an_unknown_address_changes_nothing(nodes: list[ServedNode]) -> None:
    refused = await nodes[0].pyswarm.run("init", "--advertise-addr", "nosuch0")
    assert "neither an IP address nor an interface" in refused.stderr
    assert await state_of(nodes[0]) == "inactive"


@pytest.mark.parametrize(
    ("token", "error"), [("rubbish", "token"), ("SWMTKN-1-" + "0" * 50 + "-" + "0" * 25, "another cluster")]
)
async def test_malformed_token_or_token_of_another_cluster_is_refused(nodes, token: str, error: str) -> None:
    manager, new, _ = nodes
    await manager.init()
    assert error in await refusal(new, token, manager.addr)


async def test_token_with_a_wrong_secret_is_refused(nodes: list[ServedNode]) -> None:
    manager, new, _ = nodes
    await manager.init()
    wrong = (await manager.token("worker"))[:-25] + "0" * 25
    assert "join-token" in await refusal(new, wrong, manager.addr)


async def test_error_names_a_manager_that_cannot_be_reached(nodes: list[ServedNode]) -> None:
    manager, new, other = nodes
    await manager.init()
    assert other.addr in await refusal(new, await manager.token("worker"), other.addr)


async def test_CA_02_old_token_is_refused_after_a_rotation(nodes: list[ServedNode]) -> None:
    manager, first, second = nodes
    await manager.init()
    await first.join(manager, "worker")
    old = await manager.token("worker")
    rotated = await manager.pyswarm("join-token", "--rotate", "worker")
    assert "Successfully rotated worker join token" in rotated.stdout
    assert "join-token" in await refusal(second, old, manager.addr)
    await second.join(manager, "worker")


async def test_CA_06_token_from_before_a_new_root_is_refused(nodes: list[ServedNode]) -> None:
    manager, worker, _ = nodes
    await manager.init()
    await worker.join(manager, "worker")
    old = await manager.token("worker")
    await manager.pyswarm("ca", "--rotate", "-q")
    await worker.pyswarm("leave")
    assert "another cluster" in await refusal(worker, old, manager.addr)
    await worker.join(manager, "worker")


async def test_worker_refuses_commands_for_managers(nodes: list[ServedNode]) -> None:
    manager, worker, _ = nodes
    await manager.init()
    await worker.join(manager, "worker")
    refused = await worker.pyswarm.run("node", "ls")
    assert "This node is not a swarm manager. Worker nodes can't be used" in refused.stderr
