"""A deployment that succeeds prints no warning, however slowly its tasks start."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import NamedTuple

from core.model import LogLine, Readiness, ReadyState, TaskState
from manager.state.store import Transaction
from proto.streams_pb2 import ContainerFacts
from pyswarm.cli.output.progress import PlainLines
from pyswarm.client.compose.load import load
from pyswarm.client.connection import Client
from pyswarm.client.deployment.deploy import deploy_stack, prepare_deployment
from pyswarm.client.deployment.desired import desired_stack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import with_cluster_settings
from tests.support.commands.breakage import CHECK, REFUSED, Breakage
from tests.support.waiting import eventually

SHOP = """
services:
  web: {image: "web:%s", ports: ["8080:80"], deploy: {replicas: 2}}
  front: {image: front, expose: [80], depends_on: [web]}
"""


class Phase(NamedTuple):
    """What nodes report during a part of a slow start, and the text with which the command explains the wait."""

    text: str
    state: TaskState = TaskState.STARTING
    readiness: Readiness | None = None
    facts: ContainerFacts = ContainerFacts(is_running=True)


PHASES = (
    Phase("has not pulled its image", TaskState.PREPARING, facts=ContainerFacts(lacks_image=True)),
    Phase("its health check fails", facts=ContainerFacts(is_running=True, health_test=CHECK, last_check=REFUSED)),
    Phase("check the port's number", readiness=Readiness(ReadyState.NOT_LISTENING, 80)),
    Phase("check that it speaks", readiness=Readiness(ReadyState.NO_RESPONSE, 80)),
    Phase("to start it unchecked", readiness=Readiness(ReadyState.SERVER_ERROR, 80, http_status=503)),
)


async def enter(world: Breakage, phase: Phase) -> None:
    """Let the starting tasks reach the phase, write a line of output, and stay there for a while."""

    def report(tx: Transaction) -> None:
        for task in list(tx.tasks()):
            if TaskState.ASSIGNED <= task.status.state < TaskState.RUNNING:
                tx.change(task, status=replace(task.status, state=phase.state, readiness=phase.readiness))
                world.cluster.lines.append(LogLine(task.service_id, task.node_id, task.id, 1, data=b"INFO loading\n"))

    world.facts = phase.facts
    await world.cluster.write(report)
    world.wait(20)


async def deploy_slowly(world: Breakage, client: Client, version: int) -> list[str]:
    """Deploy the stack while its tasks go through all phases. Return the lines of the command's output."""
    lines: list[str] = []
    display = PlainLines()
    reporter = SimpleNamespace(
        **dict.fromkeys(("info", "status"), lines.append),
        **dict.fromkeys(("warn", "warn_once"), lambda text: lines.append(f"warning: {text}")),
        start_progress=lambda: lambda shown: lines.extend(display.text_of(shown).splitlines()),
    )

    def deploy() -> None:
        options = DeployOptions(resolve_image="never", wait=True, policy="safe")
        options = with_cluster_settings(client, options, reporter)
        files = load(["-"], {}, SHOP % version, (), True)
        desired = desired_stack(client, files, "shop", options, reporter)
        deploy_stack(client, prepare_deployment(client, desired, options, reporter), options, reporter)

    async def printed(text: str) -> None:
        await eventually(f"the command prints {text!r}", lambda: any(text in line for line in lines))

    world.limit = TaskState.ACCEPTED
    command = asyncio.create_task(asyncio.to_thread(deploy))
    try:
        await printed("0 out of 2")
        for phase in PHASES:
            await enter(world, phase)
            await printed(phase.text)
    finally:
        world.limit = None
        while not command.done():
            world.wait(5)
            await world.change_node("vm")  # the controllers run only after a change
            await asyncio.wait([command], timeout=0.05)
        await command
    return lines


async def test_slow_deployments_say_what_they_wait_for_without_a_warning(world: Breakage, socket_path, monkeypatch):
    monkeypatch.setattr("pyswarm.client.progress.verification._QUIET_START", 0)
    monkeypatch.setattr("pyswarm.client.progress.verification._PERIOD", 0)
    for version in (1, 2):
        lines = await deploy_slowly(world, Client(f"unix://{socket_path}"), version)
        assert lines[-1].startswith(f"Release {version} succeeded")
        assert [line for line in lines if "warning" in line.lower() or "INFO" in line] == []
