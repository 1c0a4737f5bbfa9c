"""A team's policy and quota apply to its smoke tests."""

import json
from pathlib import Path

import pytest

from core.model import Release
from tests.support.commands.docker_cli import Result
from tests.support.gateway import RunningGateway


@pytest.fixture
async def deploy(gateway: RunningGateway, laptop, tmp_path: Path):
    """Return a function with which a deployer deploys a server, and a test with further keys."""
    ana, file = await laptop(await gateway.add_user("ana", "deployer:shop")), tmp_path / "compose.yaml"

    async def run(*flags: str, **keys: object) -> Result:
        smoke = {"image": "curl", "depends_on": ["web"], "x-smoke-test": {"timeout": "1m"}} | keys
        file.write_text(json.dumps({"services": {"web": {"image": "app"}, "smoke": smoke}}))
        return await ana.run("stack", "deploy", "--detach", "--resolve-image=never", f"-c{file}", *flags, "shop")

    return run


async def test_policy_refuses_a_key_of_the_test_before_any_change(deploy, cluster):
    for flags in ((), ("--skip-smoke-tests",)):
        refused = await deploy(*flags, cap_add=["SYS_ADMIN"])
        assert (refused.exit, "smoke" in refused.stderr, "cap:" in refused.stderr) == (1, True, True), refused.stderr
        assert (list(cluster.store.services()), list(cluster.store.all(Release))) == ([], [])


async def test_test_counts_as_one_task_of_the_quota(deploy, cluster, pyswarm):
    await pyswarm("team", "update", "shop", "--max-tasks=1")
    refused = await deploy()
    assert (refused.exit, "--max-tasks 2" in refused.stderr) == (1, True), refused.stderr
    assert list(cluster.store.services()) == []
    await pyswarm("team", "update", "shop", "--max-tasks=2")
    accepted = await deploy()
    assert accepted.exit == 0, accepted.stderr
    assert {service.spec.name for service in cluster.store.services()} == {"shop_web", "shop_smoke"}
