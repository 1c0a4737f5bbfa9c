"""The cases of the contract about readiness without a health check."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import replace

from core.clock import MILLISECOND, SECOND
from core.ids import new_id
from core.model import (
    HealthCheck,
    Mount,
    MountType,
    Peers,
    PortConfig,
    Protocol,
    Readiness,
    ReadyState,
    Task,
    TaskState,
    TaskStatus,
    VolumeClaim,
)
from tests.support.contract.cases import case
from tests.support.servers.engine_node import SLEEP, Node, make_task
from tests.support.waiting import eventually

PORT = {"pyswarm.ready": "80"}
ROUTE = PORT | {"pyswarm.route.1.host": "a.test", "pyswarm.route.1.port": "80", "pyswarm.route.1.path": "/cgi-bin/a"}
_SCRIPT = r"""
mkdir -p /www/cgi-bin; echo STATUS > /status
cat > /www/cgi-bin/a <<'END'
#!/bin/sh
[ "$HTTP_HOST $HTTP_X_FORWARDED_PROTO" = "a.test https" ] || echo 301 > /status
printf 'Status: %s X\r\n\r\n' $(cat /status)
END
chmod +x /www/cgi-bin/a; touch /prepared; exec sleep 1000
"""
START_PERIOD = {"pyswarm.ready.start-period": "5m"}
LISTEN = "httpd -h /www -p "


def server(labels: dict[str, str], peers: Peers | None = None, status: int = 200) -> Task:
    """Return a task that does not listen until `run_in` starts its server."""
    task = make_task("sh", "-c", _SCRIPT.replace("STATUS", str(status)), template={"service_labels": labels})
    return replace(task, peers=peers)


async def run_in(node: Node, task: Task, command: str) -> None:
    await node.until(task, TaskState.STARTING)
    container = await node.backend.containers.find(task.id)
    await eventually("the container is started", lambda: container.started)
    await node.backend.pauses.execute(
        container.id, ("sh", "-c", f"until [ -e /prepared ]; do sleep 0.1; done; {command}")
    )


async def reported(node: Node, task: Task, state: ReadyState) -> TaskStatus:
    manager = node.worker.tasks[task.id]
    await eventually(
        f"the task reports {state.name}", lambda: (found := manager.status.readiness) and found.state is state
    )
    return manager.status


@case
async def routed_task_says_why_it_is_not_ready_until_it_responds(node: Node) -> None:
    task = server(ROUTE, status=500)
    node.worker.update([task], [])
    status = await reported(node, task, ReadyState.NOT_LISTENING)
    assert (status.state, status.err) == (TaskState.STARTING, "not ready: it does not listen on port 80")
    await run_in(node, task, f"{LISTEN} 127.0.0.1:80; {LISTEN} 81")
    status = await reported(node, task, ReadyState.WRONG_ADDRESS)
    assert status.readiness == Readiness(ReadyState.WRONG_ADDRESS, 80, "127.0.0.1", open_ports=(81,))
    await run_in(node, task, f"killall httpd; until {LISTEN} 80; do sleep 0.1; done")
    status = await reported(node, task, ReadyState.SERVER_ERROR)
    assert (status.state, status.readiness.http_status) == (TaskState.STARTING, 500)
    await run_in(node, task, "echo 404 > /status")
    status = await node.until(task, TaskState.RUNNING)
    assert (status.state, status.err, status.readiness.state) == (TaskState.RUNNING, "", ReadyState.READY)


@case
async def server_error_counts_as_ready_in_a_restart(node: Node) -> None:
    task = server(ROUTE, Peers(has_run=True), status=503)
    node.worker.update([task], [])
    await run_in(node, task, f"{LISTEN} 80")
    assert (await node.until(task, TaskState.RUNNING)).state is TaskState.RUNNING


@case
async def task_that_ends_before_it_is_ready_fails_with_any_exit_code(node: Node) -> None:
    cause = "it ended before it was ready on port 80"
    for code, error in ((3, f"task: non-zero exit (3): {cause}"), (0, f"{cause}, with exit code 0")):
        status = await node.run(make_task("sh", "-c", f"exit {code}", template={"service_labels": ROUTE}))
        assert (status.state, status.err, status.started_at) == (TaskState.FAILED, error, 0)


@case
async def first_task_without_a_route_runs_at_once_and_reports_its_port_later(node: Node) -> None:
    task = server(PORT, Peers())
    status = await node.run(task)
    assert (status.state, status.readiness) == (TaskState.RUNNING, Readiness(port=80))
    await run_in(node, task, f"{LISTEN} 80")
    later = await reported(node, task, ReadyState.READY)
    assert (later.state, later.err, later.started_at) == (TaskState.RUNNING, "", status.started_at)


@case
async def task_waits_only_for_the_published_udp_ports_that_another_task_had_opened(node: Node) -> None:
    ports = tuple(PortConfig(protocol=Protocol.UDP, target_port=port) for port in (67, 443))
    task = replace(server({"pyswarm.ready": ""}, Peers(udp_ports=(53, 67))), ports=ports)
    node.worker.update([task], [])
    status = await reported(node, task, ReadyState.NOT_LISTENING)
    assert (status.state, status.err) == (TaskState.STARTING, "not ready: it does not listen on port 67/udp")
    await run_in(node, task, "printf 'interface lo\\nlease_file /leases\\n' > /conf; touch /leases; udhcpd /conf")
    assert (await node.until(task, TaskState.RUNNING)).readiness.udp_ports == (67,)


@case
async def health_check_takes_precedence_and_gets_the_start_period_of_the_label(node: Node) -> None:
    # With one retry, the first of the three failures would end the task.
    test = ("CMD-SHELL", "echo >> /checks; [ $(wc -l < /checks) -gt 3 ]")
    labels = ROUTE | START_PERIOD
    check = HealthCheck(test, 200 * MILLISECOND, retries=1)
    status = await node.run(make_task(*SLEEP, health_check=check, template={"service_labels": labels}))
    assert status.state is TaskState.RUNNING, status.err


@case
async def first_checks_do_not_wait_for_the_interval_and_do_not_count_as_failures(node: Node) -> None:
    test = ("CMD-SHELL", "echo >> /checks; [ $(wc -l < /checks) -gt 3 ]")
    for start_period in (0, SECOND):
        check = HealthCheck(test, 3600 * SECOND, start_period=start_period, retries=3)
        status = await node.run(make_task(*SLEEP, health_check=check, template={"service_labels": START_PERIOD}))
        assert status.state is TaskState.RUNNING, status.err


@case
async def failures_count_after_an_early_success(node: Node) -> None:
    check = HealthCheck(("CMD", "mkdir", "/once"), 4 * SECOND, retries=1)
    task = make_task(*SLEEP, health_check=check, template={"service_labels": START_PERIOD})
    assert (await node.run(task)).state is TaskState.RUNNING
    assert (await node.until(task, TaskState.FAILED)).err.startswith("unhealthy container")


@case
async def failed_checks_end_a_server_only_if_it_is_not_converting_its_data(node: Node) -> None:
    # The first failure makes the container unhealthy, and the fifth check passes.
    test = ("CMD-SHELL", "echo >> /checks; [ $(wc -l < /checks) -gt 4 ]")
    check = HealthCheck(test, SECOND, retries=1)
    for script, expected in (("echo 2 > /data/version", TaskState.RUNNING), ("true", TaskState.FAILED)):
        name = f"converted-{new_id()}"
        mounts = (Mount(MountType.VOLUME, name, "/data"),)
        command = ("sh", "-c", f"{script}; exec sleep 1000")
        task = make_task(*command, mounts=mounts, health_check=check, template={"service_labels": PORT})
        status = await node.run(replace(task, volumes=(VolumeClaim(name=name),)))
        assert status.state is expected, status.err


async def restarted_daemon_continues_to_wait_for_a_port(start: Callable[[], AbstractAsyncContextManager[Node]]) -> None:
    task = server(PORT, Peers(listen=True))
    async with start() as first:
        first.worker.update([task], [])
        await reported(first, task, ReadyState.NOT_LISTENING)
    async with start() as second:
        await run_in(second, task, f"{LISTEN} 81")
        manager = second.worker.tasks[task.id]
        await eventually("the other port is reported", lambda: manager.status.readiness.open_ports == (81,))
        assert manager.status.state is TaskState.STARTING
        await run_in(second, task, f"{LISTEN} 80")
        assert (await second.until(task, TaskState.RUNNING)).state is TaskState.RUNNING
        await second.worker.remove_everything()
