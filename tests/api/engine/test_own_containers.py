"""`pyswarm exec` in the container of a task on the manager's own node, which has a real Docker Engine. Needs root."""

from dataclasses import replace

import pytest

from tests.api.engine.remote_node import remote_node
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.engine import engine as private_engine

__all__ = ["private_engine"]


@pytest.fixture
def node(private_engine):
    node = FakeNode()
    node.engine_url = private_engine.url
    return node


async def test_exec_gives_the_terminal_its_size_before_the_program_starts(node, private_engine, pyswarm, tmp_path):
    async with remote_node(node, private_engine, tmp_path) as other:
        own = replace(node.cluster.tasks[other.task.id], node_id=node.local.node_id)
        await node.cluster.write(lambda tx: tx.update(own))
        for columns in range(90, 100):
            async with pyswarm.on_a_terminal("exec", "-it", "web", "stty", "size", columns=columns) as terminal:
                assert await terminal.ended() == 0, terminal.text
                assert terminal.text.split() == ["24", str(columns)]
