from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from pyswarm.common.gateway import Link
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import RunningGateway, gateway_for
from tests.support.memory.memory_cluster import MemoryCluster


@pytest.fixture
async def gateway(node: FakeNode, cluster: MemoryCluster) -> AsyncIterator[RunningGateway]:
    """A gateway with the teams `shop` and `blog`."""
    async with gateway_for(node) as running:
        await running.add_team("shop", domains=("shop.test",), ports=("8000-8099",))
        await running.add_team("blog", domains=("*.blog.test",), ports=("9000-9099",))
        yield running


@pytest.fixture
def laptop(tmp_path_factory: pytest.TempPathFactory):
    """Return a function that logs in with a link on a new laptop, and returns its command."""

    async def log_in(link: Link | None = None) -> PyswarmCli:
        home: Path = tmp_path_factory.mktemp("laptop")
        command = PyswarmCli(home / "unused")
        del command._environment["PYSWARM_HOST"]
        command.home = home
        if link is not None:
            await command("login", stdin=link.text + "\r\n")
        return command

    return log_in
