"""Cron jobs, autoscaled services and sidecars in a `MemoryCluster`."""

from dataclasses import replace
from functools import partial

from core.clock import SECOND
from core.model import AutoscaleStep, ContainerSpec, Service, ServiceMode, ServiceSpec, Task, TaskSpec, TaskState
from manager.state.store import Transaction
from tests.support.memory.memory_cluster import InstantAgents, MemoryCluster

TASK = TaskSpec(ContainerSpec(image="busybox"))


def job(name: str, labels: dict[str, str]) -> ServiceSpec:
    return ServiceSpec(name, labels=labels, task=TASK, mode=ServiceMode.REPLICATED_JOB)


async def create_cron_job(
    cluster: MemoryCluster, name: str = "dump", schedule: str = "30 2 * * *", **more: str
) -> None:
    """`more` are further labels, without `pyswarm.cron.`."""
    labels = {"pyswarm.cron": schedule} | {f"pyswarm.cron.{key}": value for key, value in more.items()}
    await cluster.control.create_service(job(name, labels), name.encode())
    hold_runs(cluster)


def hold_runs(cluster: MemoryCluster) -> None:
    """Let each run of a job last until `end_run`."""
    cluster.agents._report = partial(_report_until_running, cluster.agents)


def _report_until_running(agents: InstantAgents, tx: Transaction, task: Task, state: TaskState, now: int) -> None:
    """Report like `agents`, but complete no task."""
    state = TaskState.RUNNING if state is TaskState.COMPLETE else state
    if task.status.state is not state:
        InstantAgents._report(agents, tx, task, state, now)


async def create_autoscaled(cluster: MemoryCluster, name: str = "web") -> None:
    labels = {"pyswarm.autoscale": "2-10", "pyswarm.autoscale.cpu": "0.5"}
    await cluster.control.create_service(ServiceSpec(name, labels=labels, task=TASK, replicas=3), name.encode())


async def create_sidecar(cluster: MemoryCluster, main: str, name: str = "proxy") -> None:
    spec = ServiceSpec(name, labels={"pyswarm.sidecar-of": main}, task=TASK, mode=named(cluster, main).spec.mode)
    await cluster.control.create_service(spec, name.encode())


def named(cluster: MemoryCluster, name: str) -> Service:
    service = cluster.store.service_by_name(name)
    assert service is not None
    return service


async def reach_next_time(cluster: MemoryCluster, name: str = "dump", late: int = 0) -> None:
    """Advance the clock to `late` seconds after the job's next time, and let the controllers run."""
    cluster.clock.advance(named(cluster, name).cron.next_at + late * SECOND - cluster.clock.now())
    await cluster.write(lambda tx: tx.update(replace(tx.cluster)))


async def end_run(cluster: MemoryCluster, name: str = "dump", error: str = "") -> None:
    """End the job's running task after 3 seconds."""
    cluster.clock.advance(3 * SECOND)
    (task,) = (
        t for t in cluster.store.tasks_of_service(named(cluster, name).id) if t.status.state is TaskState.RUNNING
    )
    state = TaskState.FAILED if error else TaskState.COMPLETE
    status = replace(task.status, timestamp=cluster.clock.now(), state=state, err=error)
    await cluster.write(lambda tx: tx.update(replace(task, status=status)))


async def autoscale(cluster: MemoryCluster, replicas: int, reason: str, name: str = "web") -> None:
    """Store a step as the autoscaler does."""
    service = named(cluster, name)
    step = AutoscaleStep(cluster.clock.now(), service.spec.replicas, replicas, reason)
    scaled = replace(service, spec=replace(service.spec, replicas=replicas), autoscale=step)
    await cluster.write(lambda tx: tx.update(scaled))
