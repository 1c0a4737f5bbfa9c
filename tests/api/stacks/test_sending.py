"""How `stack deploy` creates and updates services."""

import asyncio
import base64
import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest

from core.model import UpdateState, UpdateStatus
from manager.state.store import Transaction
from pyswarm.client.compose.load import load
from pyswarm.client.connection import Client
from pyswarm.client.deployment.deploy import deploy_stack, prepare_deployment
from pyswarm.client.deployment.desired import DesiredStack, desired_stack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.plan import plan_stack
from pyswarm.client.deployment.removal import remove_stack
from pyswarm.client.deployment.rollback import roll_back_stack
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster

REGISTRY = "/distribution/busybox:latest/json"


@pytest.fixture
async def cluster(node: FakeNode, session: aiohttp.ClientSession) -> MemoryCluster:
    await node.init(InitRequest())
    assert node.cluster is not None
    return node.cluster


async def test_digest_is_requested_once_per_image_and_kept_if_the_registry_fails(
    cluster: MemoryCluster, engine: FakeEngine, socket_path: Path, tmp_path: Path
) -> None:
    file = tmp_path / "shop.yml"
    file.write_text("services: {web: {image: busybox}, db: {image: busybox}}")

    async def deploy() -> str:
        return (await PyswarmCli(socket_path)("stack", "deploy", "--detach", "-c", str(file), "shop")).stderr

    engine.responses[REGISTRY] = {"Descriptor": {"digest": f"sha256:{'1' * 64}"}}
    assert await deploy() == ""
    assert engine.asked.count(f"GET {REGISTRY}") == 1
    del engine.responses[REGISTRY]
    warning = await deploy()
    assert warning.count("could not be accessed on a registry") == 1
    assert "versions of the image.\nReason: No such thing: " in warning
    images = {service.spec.task.container.image for service in cluster.store.services()}
    assert images == {f"busybox:latest@sha256:{'1' * 64}"}


@pytest.mark.parametrize(("login", "count"), [("AWS:hidden", 1), ("octocat:ghs_hidden", 1), ("octocat:ghp_hidden", 0)])
async def test_token_that_expires_gets_one_warning_unless_the_cluster_caches_images(
    cluster: MemoryCluster, socket_path: Path, tmp_path: Path, login: str, count: int
) -> None:
    auths = {"r.example": {"auth": base64.b64encode(login.encode()).decode()}}
    (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))
    (tmp_path / "shop.yml").write_text("services: {web: {image: r.example/web}, db: {image: r.example/db}}")
    deploy = ("stack", "deploy", "--detach", "--with-registry-auth", "-c", str(tmp_path / "shop.yml"), "shop")
    pyswarm = PyswarmCli(socket_path)

    async def warnings(*command: str) -> int:
        result = await pyswarm.run(*command, environment={"DOCKER_CONFIG": str(tmp_path)})
        assert (result.exit, "hidden" in result.stderr) == (0, False)
        return result.stderr.count("pyswarm update --image-cache on")

    assert await warnings(*deploy) == count
    assert await warnings("service", "update", "-d", "--with-registry-auth", "shop_web") == count
    await pyswarm("update", "--image-cache", "on")
    assert await warnings(*deploy) == 0


async def test_plan_takes_the_flags_of_deploy_and_shows_a_new_digest(
    cluster: MemoryCluster, engine: FakeEngine, socket_path: Path, tmp_path: Path
) -> None:
    file, pyswarm = tmp_path / "shop.yml", PyswarmCli(socket_path)
    file.write_text("services: {web: {image: busybox}}")
    engine.responses[REGISTRY] = {"Descriptor": {"digest": f"sha256:{'1' * 64}"}}
    await pyswarm("stack", "deploy", "--detach", "-c", str(file), "shop")
    plan = ("stack", "plan", "-c", str(file), "shop", "-q", "--detach=false", "--timeout=5m", "--rollback-on-failure")
    assert (await pyswarm(*plan, "--with-registry-auth", "--prune")).stdout == "No changes.\n"
    engine.responses[REGISTRY] = {"Descriptor": {"digest": f"sha256:{'2' * 64}"}}
    for mode in ("changed", "never"):
        assert (await pyswarm(*plan, "--resolve-image", mode)).stdout == "No changes.\n"
    shown = await pyswarm.run(*plan)
    assert shown.exit == 2
    assert f'-> "busybox:latest@sha256:{"2" * 64}"' in shown.stdout


async def test_deployment_of_only_a_new_login_names_it_and_reports_the_paused_update(
    cluster: MemoryCluster, socket_path: Path, tmp_path: Path
) -> None:
    file, pyswarm = tmp_path / "shop.yml", PyswarmCli(socket_path)
    file.write_text("services: {web: {image: r.example/web}}")
    auths = {"r.example": {"auth": base64.b64encode(b"ann:new").decode()}}
    (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))
    deploy = ("stack", "deploy", "--resolve-image=never", "-c", str(file), "shop")
    await pyswarm("update", "--release-policy", "safe")
    await pyswarm(*deploy, "--detach")
    paused = UpdateStatus(UpdateState.PAUSED, message="update paused")
    await cluster.write(lambda tx: tx.change(tx.service_by_name("shop_web"), update_status=paused))
    result = await pyswarm.run(*deploy, "--with-registry-auth", environment={"DOCKER_CONFIG": str(tmp_path)})
    assert "Updating registry login shop_web\nNo service changes." in result.stdout
    assert (result.exit, "update paused" in result.stderr) == (1, True)
    assert cluster.store.service_by_name("shop_web").update_status == paused


async def test_repeated_deployment_sends_only_services_that_it_affects(
    cluster: MemoryCluster, socket_path: Path, tmp_path: Path
) -> None:
    file = tmp_path / "shop.yml"
    job = "once: {image: busybox, deploy: {mode: replicated-job}}"
    file.write_text(f"services: {{web: {{image: busybox}}, db: {{image: busybox}}, {job}}}")

    async def deploy(*flags: str) -> list[str]:
        """Return the services that were sent. Each update increases the version."""
        before = {service.id: service.meta.version for service in cluster.store.services()}
        command = ("stack", "deploy", "--detach", "--resolve-image=never", *flags, "-c", str(file), "shop")
        assert (await PyswarmCli(socket_path)(*command)).stdout.count(" service shop_") == 3
        return sorted(
            service.spec.name for service in cluster.store.services() if service.meta.version != before.get(service.id)
        )

    everything = ["shop_db", "shop_once", "shop_web"]
    assert await deploy() == everything
    assert await deploy() == ["shop_once"]
    assert await deploy("--with-registry-auth") == everything

    def pause(tx: Transaction) -> None:
        db = next(service for service in cluster.store.services() if service.spec.name == "shop_db")
        tx.update(replace(db, update_status=UpdateStatus(UpdateState.PAUSED)))

    await cluster.write(pause)
    assert await deploy() == ["shop_db", "shop_once"]


async def test_published_port_moves_to_another_service_of_the_stack(
    cluster: MemoryCluster, socket_path: Path, tmp_path: Path
) -> None:
    pyswarm, file = PyswarmCli(socket_path), tmp_path / "shop.yml"

    async def deploy(**services: str) -> Result:
        lines = [f"  {name}: {{image: busybox, {rest}}}" for name, rest in services.items()]
        file.write_text("\n".join(["services:", *lines]))
        return await pyswarm.run("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "shop")

    def published() -> dict[str, list[int]]:
        return {
            service.spec.name: [port.published_port for port in service.endpoint.ports]
            for service in cluster.store.services()
        }

    assert (await deploy(web="ports: ['80:80']", proxy="ports: ['81:80']")).exit == 0
    moved = await deploy(new="ports: ['81:80']", web="", proxy="depends_on: [new], ports: ['80:80']")
    assert (moved.exit, moved.stderr) == (0, "")
    assert published() == {"shop_web": [], "shop_proxy": [80], "shop_new": [81]}
    for expected in ({"shop_web": [80], "shop_proxy": [81]}, published()):
        await pyswarm("stack", "rollback", "--detach", "shop")
        assert published() == expected

    refused = await deploy(new="ports: ['80:80']", web="environment: {A: b}", proxy="ports: ['81:80']")
    assert "services shop_new and shop_proxy cannot exchange published ports in one step" in refused.stderr
    assert all(service.spec.task.container.env == () for service in cluster.store.services())


async def test_another_front_end_gets_all_messages_of_a_stacks_life(cluster: MemoryCluster, socket_path: Path) -> None:
    client, texts = Client(f"unix://{socket_path}"), []
    reporter = SimpleNamespace(**dict.fromkeys(("info", "status", "warn", "warn_once"), texts.append))
    options = DeployOptions(resolve_image="never")

    def with_replicas(number: int) -> DesiredStack:
        file = f"services: {{web: {{image: busybox, deploy: {{replicas: {number}}}}}}}"
        return desired_stack(client, load(["-"], {}, file, (), True), "shop", options, reporter)

    def run() -> list[str]:
        deploy_stack(client, prepare_deployment(client, with_replicas(1), options, reporter), options, reporter)
        planned = plan_stack(client, with_replicas(2), options, reporter)
        deploy_stack(client, prepare_deployment(client, with_replicas(2), options, reporter), options, reporter)
        roll_back_stack(client, "shop", options, reporter)
        assert remove_stack(client, "shop", reporter, wait=False) == []
        return planned

    assert await asyncio.to_thread(run) == [
        "~ service shop_web: restarts no task",
        "    Mode.Replicated.Replicas: 1 -> 2",
        "    compose keys: deploy.replicas",
    ]
    assert [text.partition(" (id")[0] for text in texts] == [
        "Creating network shop_default",
        "Creating service shop_web",
        "Updating service shop_web",
        "~ service shop_web: restarts no task\n    Mode.Replicated.Replicas: 2 -> 1",
        "Removing service shop_web",
        "Removing network shop_default",
    ]
    assert not list(cluster.store.services())
