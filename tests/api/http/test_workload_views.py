"""Cron jobs, autoscaled services and sidecars in the API's JSON, in the history and in the metrics."""

from dataclasses import replace

import pytest
from aiohttp import ClientSession

from core.clock import SECOND
from core.model import TaskState
from core.model.autoscale import AutoscaleStatus, Load
from manager.streams.watch import History
from pyswarm.daemon.metrics.cluster import LeaderCollector
from pyswarm.daemon.metrics.workloads import WorkloadCollector
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.memory.memory_workloads import (
    autoscale,
    create_autoscaled,
    create_cron_job,
    create_sidecar,
    end_run,
    named,
    reach_next_time,
)

EXIT = "task: non-zero exit (3)"
LOAD = Load("cpu", 0.8, 0.5)


async def get(session: ClientSession, path: str):
    async with session.get(f"http://pyswarm{path}") as response:
        assert response.status == 200, await response.text()
        return await response.json()


async def counts(session: ClientSession) -> dict[str, tuple[int, ...]]:
    """Return the running, desired and completed tasks of each service."""
    listed = await get(session, "/services?status=true")
    return {item["Spec"]["Name"]: tuple(item["ServiceStatus"].values()) for item in listed}


async def history(session: ClientSession, name: str) -> list[str]:
    found = await get(session, f"/pyswarm/services/{name}/history?since={START // SECOND}")
    return [f"{event['Event']}: {event['Details']}" for event in found["Events"]]


async def metrics(cluster: MemoryCluster, name: str, *statuses: AutoscaleStatus) -> dict[str, float]:
    """Return the service's values that are not 0."""
    services = await cluster.control.list_services({})
    workloads = WorkloadCollector([service for service, _ in services], statuses, cluster.clock.now())
    found = (*LeaderCollector(cluster.store, services).collect(), *workloads.collect())
    own = (sample for metric in found for sample in metric.samples if sample.labels.get("service_name") == name)
    return {sample.name.removeprefix("swarm_"): sample.value for sample in own if sample.value}


async def test_cron_job_shows_its_next_times_and_its_runs(session: ClientSession, cluster: MemoryCluster):
    await create_cron_job(cluster, timezone="Europe/Berlin")
    shown = await get(session, "/services/dump")
    assert shown["JobStatus"] == {"JobIteration": {}}
    assert shown["Cron"]["NextTimes"] == [f"2026-11-{day}T01:30:00Z" for day in (22, 23, 24)]
    assert await counts(session) == {"dump": (0, 0, 0)}
    await reach_next_time(cluster)
    assert await counts(session) == {"dump": (1, 1, 0)}
    assert [task["ScheduledAt"] for task in await get(session, "/tasks")] == ["2026-11-22T01:30:00Z"]
    await end_run(cluster, error=EXIT)
    cron = (await get(session, "/services/dump"))["Cron"]
    assert cron["NextTimes"][0] == "2026-11-23T01:30:00Z"
    assert (cron["Run"]["Result"], cron["LastFailure"]["Message"]) == ("failed", f"on vm: {EXIT}")
    assert await counts(session) == {"dump": (0, 0, 0)}


async def test_history_has_each_result_and_each_dropped_time_once(session: ClientSession, cluster: MemoryCluster):
    await create_cron_job(cluster, timezone="Europe/Berlin")
    for error in ("", EXIT):
        await reach_next_time(cluster)
        await end_run(cluster, error=error)
    await reach_next_time(cluster, late=26 * 3600)
    await reach_next_time(cluster)
    await reach_next_time(cluster)
    dump = named(cluster, "dump")
    forced = replace(dump.spec, task=replace(dump.spec.task, force_update=1))
    await cluster.control.update_service(dump.id, dump.meta.version, forced)
    await end_run(cluster)
    assert await history(session, "dump") == [
        "created: busybox, 1 task on the schedule 30 2 * * *",
        "started: dump.0 on vm",
        "run: the run of 2026-11-22 02:30:00 CET succeeded after 3s",
        "started: dump.0 on vm",
        f"failed: dump.0 on vm: {EXIT}",
        f"run: the run of 2026-11-23 02:30:00 CET failed after 3s: on vm: {EXIT}",
        "missed: 2 runs from 2026-11-24 02:30:00 CET to 2026-11-25 02:30:00 CET, "
        "because the cluster could not start a run within the deadline of 1h0m0s",
        "started: dump.0 on vm",
        "skipped: the run of 2026-11-27 02:30:00 CET, because the previous run had not ended",
        "changed: a run started by --force",
        "run: the run of 2026-11-26 02:30:00 CET was replaced by the next run after 24h0m0s",
        "stopped: dump.0 on vm: its run has ended",
        "started: dump.0 on vm",
        "run: the manual run of 2026-11-27 02:30:00 CET succeeded after 3s",
    ]


async def test_runs_displace_only_runs_and_the_last_results_stay(session: ClientSession, cluster: MemoryCluster):
    cluster.control._watches._history = History(cluster.store.index, kept=12)
    await cluster.run("web")
    await create_cron_job(cluster)
    for error in (EXIT, *[""] * 10):
        await reach_next_time(cluster)
        await end_run(cluster, error=error)
    path = f"/pyswarm/services/%s/history?since={START // SECOND}"
    web, dump = await get(session, path % "web"), await get(session, path % "dump")
    assert [event["Event"] for event in web["Events"]] == ["created", "started"]
    assert ("CompleteSince" in web, "CompleteSince" in dump) == (False, True)
    runs = [event["Details"] for event in dump["Events"] if event["Event"] == "run"]
    assert runs[0] == f"the run of 2026-11-22 02:30:00 UTC failed after 3s: on vm: {EXIT}"
    assert runs == sorted(set(runs))
    assert len(runs) < 11


async def test_step_of_the_autoscaler_is_no_change_by_a_user(session: ClientSession, cluster: MemoryCluster):
    await create_autoscaled(cluster)
    await create_sidecar(cluster, "web")
    await autoscale(cluster, 5, "CPU 112 %, target 70 %")
    events = await history(session, "web")
    assert [event for event in events if event.startswith(("autoscaled", "changed"))] == [
        "autoscaled: 3 -> 5: CPU 112 %, target 70 %"
    ]
    shown = (await get(session, "/services/web"))["Autoscale"]
    assert (shown["Minimum"], shown["Maximum"], shown["LastStep"]["From"], shown["LastStep"]["To"]) == (2, 10, 3, 5)
    assert await metrics(cluster, "web", AutoscaleStatus(named(cluster, "web").id, (LOAD,))) == {
        "service_replicas_desired": 5,
        "service_replicas_running": 5,
        "autoscale_min_replicas": 2,
        "autoscale_max_replicas": 10,
        "autoscale_replicas": 5,
        "autoscale_load": 0.8,
        "autoscale_target": 0.5,
    }


async def test_sidecar_has_the_numbers_of_its_main_service(session: ClientSession, cluster: MemoryCluster):
    await create_autoscaled(cluster)
    await create_sidecar(cluster, "web")
    assert await counts(session) == {"web": (3, 3, 0), "proxy": (3, 3, 0)}
    await autoscale(cluster, 2, "CPU 0.1, target 0.5")
    assert await counts(session) == {"web": (2, 2, 0), "proxy": (2, 2, 0)}
    assert (await get(session, "/services/proxy"))["Spec"]["Mode"] == {"Replicated": {"Replicas": 2}}
    tasks = {task["ID"]: task for task in await get(session, "/tasks") if task["DesiredState"] == "running"}
    pairs = [(task["Slot"], tasks[task["MainTask"]["ID"]]["Slot"]) for task in tasks.values() if "MainTask" in task]
    assert len(pairs) == 2
    assert all(own == main for own, main in pairs)
    assert (await history(session, "proxy"))[0] == "created: busybox, a task beside each task of web"
    await cluster.control.remove_service(named(cluster, "web").id)
    assert await counts(session) == {"proxy": (0, 0, 0)}


@pytest.mark.parametrize("error", ["", EXIT])
async def test_idle_cron_job_and_its_sidecar_miss_no_tasks(session: ClientSession, cluster: MemoryCluster, error: str):
    await create_cron_job(cluster)
    await create_sidecar(cluster, "dump")
    assert await metrics(cluster, "proxy") == {}
    await reach_next_time(cluster)
    assert await counts(session) == {"dump": (1, 1, 0), "proxy": (1, 1, 0)}
    assert (await get(session, "/services/proxy"))["JobStatus"]["JobIteration"] == {"Index": 1}
    await end_run(cluster, error=error)
    for name in ("dump", "proxy"):
        assert "service_replicas_desired" not in await metrics(cluster, name)
    assert ("cron_last_run_failed" in await metrics(cluster, "dump")) == bool(error)


async def test_starting_task_of_a_cron_job_is_not_missing(cluster: MemoryCluster, monkeypatch: pytest.MonkeyPatch):
    await create_cron_job(cluster)
    monkeypatch.setattr(cluster.agents, "step", lambda *_: None)
    await reach_next_time(cluster)
    assert [task.status.state for task in cluster.tasks.values()] == [TaskState.ASSIGNED]
    assert (await metrics(cluster, "dump")).keys() == {"cron_running", "cron_next_run_timestamp_seconds"}


async def test_metrics_show_late_missed_and_overlapping_times_until_a_run_ends(cluster: MemoryCluster):
    await create_cron_job(cluster)
    due = named(cluster, "dump").cron.next_at
    assert await metrics(cluster, "dump") == {"cron_next_run_timestamp_seconds": due / SECOND}
    cluster.clock.advance(due + 61 * SECOND - cluster.clock.now())
    assert (await metrics(cluster, "dump"))["cron_overdue"] == 1
    await reach_next_time(cluster, late=7200)
    assert named(cluster, "dump").cron.next_at > cluster.clock.now()
    assert (await metrics(cluster, "dump"))["cron_overdue"] == 1
    for _ in range(3):
        await reach_next_time(cluster)
    assert (await metrics(cluster, "dump"))["cron_overlaps"] == 2
    await end_run(cluster)
    found = await metrics(cluster, "dump")
    assert found["cron_last_success_timestamp_seconds"] == cluster.clock.now() / SECOND
    assert found.keys().isdisjoint({"cron_overdue", "cron_overlaps", "cron_running"})
