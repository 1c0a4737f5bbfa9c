"""The flags of `init` and `update` for encrypted networks."""

from dataclasses import replace

import pytest

from core.model import NodeState, Silence
from core.model.tunnels import Conversion, ConversionStage
from manager.state.store import Transaction
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.stage import make_node


async def test_init_encrypts_at_a_terminal_without_a_question(pyswarm: PyswarmCli, node: FakeNode) -> None:
    async with pyswarm.on_a_terminal("init", "--advertise-addr=192.0.2.1") as terminal:
        await terminal.shows("Swarm initialized")
    assert node.asked[0].spec.encrypt_networks is True


@pytest.mark.parametrize(("flags", "encrypts"), [((), True), (("--no-encrypt-networks",), False)])
async def test_init_in_a_script_encrypts_unless_it_declines(pyswarm: PyswarmCli, node: FakeNode, flags, encrypts):
    await pyswarm("init", "--advertise-addr=10.0.0.1", *flags)
    assert node.asked[0].spec.encrypt_networks is encrypts


async def test_update_begins_the_conversion_without_a_question(pyswarm: PyswarmCli, cluster) -> None:
    async with pyswarm.on_a_terminal("update", "--encrypt-networks") as terminal:
        await terminal.shows("checking the nodes")
    assert cluster.store.cluster.conversion is not None


async def test_update_says_that_the_awaited_node_is_down(pyswarm: PyswarmCli, cluster) -> None:
    def wait_for_w9(tx: Transaction) -> None:
        node = make_node("w9")
        status = replace(node.status, state=NodeState.DOWN, silence=Silence.SHORT)
        tx.create(replace(node, status=status, description=replace(node.description, hostname="w9")))
        spec = replace(tx.cluster.spec, encrypt_networks=True)
        tx.update(replace(tx.cluster, spec=spec, conversion=Conversion(ConversionStage.SWITCHING, awaited=("w9",))))

    await cluster.replicator.update(wait_for_w9)
    async with pyswarm.on_a_terminal("update", "--encrypt-networks") as terminal:
        await terminal.shows("waiting for w9 (it is down)")


async def test_update_declines_a_due_conversion_only_with_the_flag(pyswarm: PyswarmCli, cluster) -> None:
    due = replace(cluster.store.cluster.spec, encrypt_networks=None)
    await cluster.replicator.update(lambda tx: tx.update(replace(tx.cluster, spec=due)))
    await pyswarm("update", "--task-history-limit=3")
    assert cluster.store.cluster.spec.encrypt_networks is None
    await pyswarm("update", "--no-encrypt-networks")
    assert cluster.store.cluster.spec.encrypt_networks is False


async def test_encryption_cannot_be_turned_off(pyswarm: PyswarmCli) -> None:
    await pyswarm("init")
    refused = await pyswarm.run("update", "--no-encrypt-networks")
    assert (refused.exit, "cannot be turned off" in refused.stderr) == (1, True)
