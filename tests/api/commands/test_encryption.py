"""The questions of `init` and `update` about encrypted networks."""

from dataclasses import replace

import pytest

from core.model.tunnels import WIREGUARD
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_node import FakeNode

QUESTION = "192.0.2.1 is a public address. Encrypt the networks"


@pytest.mark.parametrize(("answer", "encrypts"), [("", True), ("n", False)])
async def test_init_on_a_public_address_asks_at_a_terminal(pyswarm: PyswarmCli, node: FakeNode, answer, encrypts):
    node.link_addresses = lambda: {"eth0": "192.0.2.1"}
    async with pyswarm.on_a_terminal("init") as terminal:
        await terminal.shows(QUESTION)
        terminal.press(f"{answer}\n".encode())
        await terminal.shows("Swarm initialized")
    assert node.asked[0].spec.encrypt_networks == encrypts


@pytest.mark.parametrize("flag", ["--no-encrypt-networks", "--advertise-addr=eth1:2377", "--data-path-addr=10.0.0.1"])
async def test_init_does_not_ask_after_the_flag_or_for_a_private_address(pyswarm: PyswarmCli, node: FakeNode, flag):
    node.link_addresses = lambda: {"eth0": "192.0.2.1", "eth1": "10.0.0.1"}
    async with pyswarm.on_a_terminal("init", flag) as terminal:
        await terminal.shows("Swarm initialized")
    assert not node.asked[0].spec.encrypt_networks


async def test_init_in_a_script_keeps_plain_networks(pyswarm: PyswarmCli, node: FakeNode) -> None:
    await pyswarm("init", "--advertise-addr=192.0.2.1")
    assert not node.asked[0].spec.encrypt_networks


@pytest.mark.parametrize("answer", ["y", "n"])
async def test_update_says_first_that_it_cannot_be_undone(pyswarm: PyswarmCli, cluster, answer: str) -> None:
    for node in list(cluster.store.nodes()):
        able = replace(node.description, network_features=("overlay", WIREGUARD))
        await cluster.replicator.update(lambda tx, node=node, able=able: tx.change(tx.node(node.id), description=able))
    async with pyswarm.on_a_terminal("update", "--encrypt-networks") as terminal:
        await terminal.shows("cannot be undone")
        await terminal.shows("Continue?")
        assert cluster.store.cluster.conversion is None
        terminal.press(f"{answer}\n".encode())
        if answer == "y":
            await terminal.shows("checking the nodes")
        else:
            assert await terminal.ended() != 0
    assert (cluster.store.cluster.conversion is not None) == (answer == "y")
