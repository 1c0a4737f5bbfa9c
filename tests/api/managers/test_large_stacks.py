"""A large stack goes through a follower to real managers."""

import json
from base64 import b64encode
from pathlib import Path
from random import Random

import pytest

from core.model import Task
from pyswarm.daemon.node import execution
from tests.api.managers.served_nodes import ServedNode
from tests.support.fakes.fake_executor import FakeExecutor, Script


def script_of(task: Task) -> Script:
    """Let the image `migrate:N` end with the exit code N."""
    name, _, tag = task.spec.container.image.partition(":")
    return Script(runs_for=0, exit_code=int(tag)) if name == "migrate" else Script()


def stack_text(count: int, value_size: int, version: int, exit_code: int = 0) -> str:
    """Return a file with a migration, and `count` services that each have 30 random variables."""
    random = Random(0)
    common = {"network_mode": "host"}  # simulated nodes have no other networks
    services = {"migrate": {"image": f"migrate:{exit_code}", "restart": "no", **common}}
    for number in range(count):
        services[f"s{number}"] = {
            "image": f"app:{version}",
            "environment": {f"KEY_{key}": b64encode(random.randbytes(value_size)).decode() for key in range(30)},
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            "deploy": {
                "labels": {"pyswarm.ready": "off"},
                "update_config": {"monitor": "1ms"},
                "rollback_config": {"monitor": "1ms"},
            },
            **common,
        }
    return json.dumps({"services": services})


@pytest.mark.parametrize(
    ("count", "value_size"),
    [
        pytest.param(12, 4_000, marks=pytest.mark.slow, id="few large services"),
        pytest.param(2_000, 24, marks=[pytest.mark.release, pytest.mark.timeout(3600)], id="2000 services"),
    ],
)
async def test_large_stack_is_deployed_changed_and_rolled_back(
    nodes: list[ServedNode], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int, value_size: int
) -> None:
    monkeypatch.setattr(execution, "ContainerExecutor", lambda *_, **__: FakeExecutor(script=script_of))
    leader, follower, _ = nodes
    await leader.init()
    await follower.join(leader, "manager")
    file = tmp_path / "compose.yaml"

    async def deploy(version: int, exit_code: int = 0) -> str:
        file.write_text(stack_text(count, value_size, version, exit_code))
        result = await follower.pyswarm.run("stack", "deploy", "-q", "--resolve-image=never", "-c", str(file), "shop")
        assert result.exit == exit_code, result.stderr[-2000:]
        return result.stderr

    async def images() -> list[str]:
        specs = (service["Spec"] for service in await follower.get("/services"))
        return [spec["TaskTemplate"]["ContainerSpec"]["Image"] for spec in specs if spec["Name"] != "shop_migrate"]

    await deploy(1)
    assert await images() == ["app:1"] * count
    assert "shop_migrate" in await deploy(2, exit_code=1)
    assert await images() == ["app:1"] * count
    assert "app:2" not in {task["Spec"]["ContainerSpec"]["Image"] for task in await follower.get("/tasks")}
    await deploy(3)
    assert await images() == ["app:3"] * count
    await follower.pyswarm("stack", "rollback", "-q", "shop")
    assert await images() == ["app:1"] * count
    states = [release["State"] for release in await follower.get("/pyswarm/stacks/shop/releases")]
    assert states == ["succeeded", "succeeded", "reverted", "succeeded"]
