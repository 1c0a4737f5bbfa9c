"""The API calls of the tool swarm-cronjob 1.16, in its order. The tool starts each run with a forced update."""

import asyncio
import json
from dataclasses import replace

import pytest
from aiohttp import ClientSession

from core.model import TaskState
from manager.state.store import Transaction
from tests.support.memory.memory_cluster import MemoryCluster

API = "http://pyswarm/v1.44"
LABELS = {"swarm.cronjob.enable": "true", "swarm.cronjob.schedule": "* * * * *", "swarm.cronjob.skip-running": "true"}
SCALE_DOWN = "swarm.cronjob.scaledown"


def filters(**wanted: list[str]) -> dict[str, str]:
    return {"filters": json.dumps({key: dict.fromkeys(values, True) for key, values in wanted.items()})}


async def get(session: ClientSession, path: str, **wanted: list[str]):
    async with session.get(API + path, params=filters(**wanted) if wanted else {}) as response:
        assert response.status == 200, await response.text()
        return await response.json()


async def post(session: ClientSession, path: str, spec: dict, **parameters: str | int) -> None:
    async with session.post(API + path, json=spec, params=parameters) as response:
        assert response.ok, await response.text()
        assert not (await response.json()).get("Warnings")


async def find_job(session: ClientSession, **wanted: list[str]) -> tuple[dict, bool]:
    """Return the only service that matches, and whether the tool regards it as running."""
    (job,) = await get(session, "/services", **wanted)
    up = {node["ID"] for node in await get(session, "/nodes") if node["Status"]["State"] != "down"}
    return job, any(
        task["DesiredState"] != "shutdown" or (task["Status"]["State"] == "running" and task["NodeID"] in up)
        for task in await get(session, "/tasks", service=[job["ID"]])
    )


async def force_update(session: ClientSession, job: dict, replicas: int, **parameters: str) -> None:
    spec, version = job["Spec"], job["Version"]["Index"]
    spec["Mode"]["Replicated"]["Replicas"] = replicas
    spec["TaskTemplate"]["ForceUpdate"] = version
    await post(session, f"/services/{job['ID']}/update", spec, version=version, **parameters)


async def reach_time(session: ClientSession, replicas: int, skip_running: bool = True) -> None:
    """Make the tool's calls for one scheduled time."""
    job, is_running = await find_job(session, name=["dump"])
    for node_id in {task["NodeID"] for task in await get(session, "/tasks", service=["dump"])}:
        await get(session, f"/nodes/{node_id}")
    if is_running and skip_running:
        return
    if replicas > 1:
        job["Spec"]["Labels"][SCALE_DOWN] = "true"
        await force_update(session, job, 0)
        job, _ = await find_job(session, name=["dump"])
        del job["Spec"]["Labels"][SCALE_DOWN]
    await force_update(session, job, replicas, registryAuthFrom="spec")


async def end_run(cluster: MemoryCluster, state: TaskState) -> None:
    def end(tx: Transaction) -> None:
        for task in list(tx.tasks()):
            if task.status.state is TaskState.RUNNING:
                tx.update(replace(task, status=replace(task.status, state=state)))

    await cluster.write(end)


@pytest.mark.parametrize("replicas", [1, 3])
async def test_each_time_of_swarm_cronjob_starts_exactly_one_run(session, cluster, engine, replicas):
    seen: set[str] = set()
    cluster.store.watch(lambda commit: seen.update(cluster.tasks))

    def counts() -> tuple[float, float]:
        """Return the number of all runs so far, and of those that have not ended."""
        running = sum(task.status.state is TaskState.RUNNING for task in cluster.tasks.values())
        return len(seen) / replicas, running / replicas

    await cluster.run("web", replicas=0)
    template = {"ContainerSpec": {"Image": "busybox"}, "RestartPolicy": {"Condition": "none"}}
    spec = {"Name": "dump", "Labels": LABELS, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 0}}}
    await post(session, "/services/create", spec)

    await get(session, "/version")
    job, is_running = await find_job(session, label=["swarm.cronjob.enable", "swarm.cronjob.schedule"])
    assert (job["Spec"]["Name"], is_running, counts()) == ("dump", False, (0, 0))
    async with session.get(f"{API}/events", params=filters(type=["service"])) as events:
        for number, state in enumerate([TaskState.COMPLETE, TaskState.FAILED, TaskState.COMPLETE], 1):
            await reach_time(session, replicas)
            assert counts() == (number, 1)
            await reach_time(session, replicas)
            assert counts() == (number, 1)
            await end_run(cluster, state)
            assert counts() == (number, 0)
        for number in (4, 5):
            await reach_time(session, replicas, skip_running=False)
            assert counts() == (number, 1)
        event = json.loads(await asyncio.wait_for(events.content.readline(), 20))
        assert (event["Action"], event["Actor"]["Attributes"]["name"]) == ("update", "dump")
