"""Fixtures that deploy stacks to a cluster in memory."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.api.stacks.shop import Shop
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster


@pytest.fixture
async def shop(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path) -> Shop:
    """Return a stack whose first release has succeeded."""
    spec = replace(cluster.cluster.spec, release_policy="safe", release_history=5)
    await cluster.write(lambda tx: tx.update(replace(cluster.cluster, spec=spec)))
    shop = Shop(pyswarm, cluster, tmp_path)
    first = await shop.deploy(1)
    assert (first.exit, first.stderr) == (0, "")
    return shop


@pytest.fixture
def stack(pyswarm: PyswarmCli, tmp_path):
    async def run(command: str, text: str, name: str = "shop", policy: str = "safe", word: str = "one") -> Result:
        (tmp_path / "word").write_text(word)
        flags = ("--resolve-image=never", "--detach", "-c-")
        await pyswarm("update", "--release-policy", policy)
        return await pyswarm.run("stack", command, *flags, name, stdin=text.replace("WORD", str(tmp_path / "word")))

    return run
