"""`service history`: what users, the scheduler, tasks and nodes did to a service, in order."""

import json
import re
from dataclasses import replace
from getpass import getuser

import aiohttp
import pytest

from core.clock import SECOND
from core.model import Availability, NodeState, NodeStatus, TaskState
from manager.state.store import Transaction
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster

SINCE = str(START // SECOND)


@pytest.fixture
async def cluster(cluster: MemoryCluster) -> MemoryCluster:
    await cluster.add_node("w1")
    cluster.clock.advance(SECOND)
    return cluster


async def shown(pyswarm: PyswarmCli, service: str = "web", since: str = SINCE) -> list[tuple[str, str]]:
    """Return the event and details of each line, without the users."""
    return [
        (event, details.partition(", by ")[0]) for event, details in await shown_with_users(pyswarm, service, since)
    ]


async def shown_with_users(pyswarm: PyswarmCli, service: str = "web", since: str = SINCE) -> list[tuple[str, str]]:
    found = json.loads((await pyswarm("service", "history", "--since", since, "--format", "json", service)).stdout)
    return [(event["Event"], event["Details"]) for event in found["Events"]]


async def end_task(cluster: MemoryCluster, state: TaskState, error: str) -> None:
    """End the newest running task of slot 1."""
    task = max(
        (task for task in cluster.tasks.values() if task.slot == 1 and task.status.state is TaskState.RUNNING),
        key=lambda task: task.meta.created_at,
    )
    status = replace(task.status, timestamp=cluster.clock.now(), state=state, err=error)
    await cluster.write(lambda tx: tx.update(replace(task, status=status)))


async def test_changes_show_the_fields_and_their_effect_on_tasks(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name", "web", "--env", "A=1", "nginx:1")
    await pyswarm("service", "scale", "-d", "web=2")
    await pyswarm("service", "update", "-d", "--no-resolve-image", "--image", "nginx:2", "--env-add", "A=2", "web")
    events = await shown(pyswarm)
    assert events[:2] == [("created", "nginx:1, 1 task"), ("started", events[1][1])]
    assert events[2] == ("changed", "Replicas: 1 -> 2")
    changed = events.index(("changed", 'Env.A changed; Image: "nginx:1" -> "nginx:2"'))
    after = events[changed + 1 :]
    stopped = next(details for event, details in after if event == "stopped")
    assert stopped.endswith(": replaced in an update or restart")
    assert {part.partition(" on ")[0] for part in stopped.partition(":")[0].split(", ")} == {"web.1", "web.2"}
    assert after[-1] == ("update", "update completed")
    await pyswarm("service", "rollback", "-d", "web")
    rolled_back = next(details for event, details in await shown(pyswarm) if event == "rolled back")
    assert rolled_back.startswith('manually requested rollback: Env.A changed; Image: "nginx:2" -> "nginx:1"')


async def test_changes_hide_options_of_drivers(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name", "web", "nginx")
    log = ("--log-driver", "splunk", "--log-opt", "splunk-token=hunter2")
    mount = "type=volume,target=/data,volume-driver=local,volume-opt=o=password=hunter2"
    await pyswarm("service", "update", "-d", "--no-resolve-image", *log, "--mount-add", mount, "web")
    (changed,) = [details for event, details in await shown(pyswarm) if event == "changed"]
    assert "LogDriver.Options.splunk-token added" in changed
    assert "Mounts added" in changed
    assert "hunter2" not in changed


async def test_changes_name_the_user_the_manager_and_the_program(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster
):
    await pyswarm("secret", "create", "key", "-", stdin="old")
    options = ("-d", "--no-resolve-image", "--name", "web", "--secret", "key", "--replicas", "2")
    await docker("service", "create", *options, "nginx:1")
    await docker("service", "scale", "-d", "web=1")
    await docker("service", "rollback", "-d", "web")
    await pyswarm("secret", "update", "key", "-", stdin="new")
    await docker("service", "rm", "web")
    user = f"by {getuser()} on vm with "
    events = [(event, details) for event, details in await shown_with_users(pyswarm) if ", by " in details]
    assert events[:3] == [
        ("created", f"nginx:1, 2 tasks, {user}docker"),
        ("changed", f"Replicas: 2 -> 1, {user}docker"),
        ("rolled back", f"manually requested rollback: Replicas: 1 -> 2, {user}docker"),
    ]
    (event, details), last = events[3:]
    assert (event, details.partition(user)[0]) == ("changed", "new data of secret key, ")
    assert last == ("removed", f"with all its tasks, {user}docker")


async def test_new_data_of_a_secret_is_a_change(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm("secret", "create", "key", "-", stdin="old")
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name", "web", "--secret", "key", "nginx")
    await pyswarm("secret", "update", "key", "-", stdin="new")
    assert ("changed", "new data of secret key") in await shown(pyswarm)


async def test_change_that_cannot_be_described_is_shown_as_settings(pyswarm: PyswarmCli, cluster: MemoryCluster):
    variables = ("--env", "A=1", "--env", "B=2")
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name", "web", *variables, "nginx")
    (service,) = cluster.services.values()
    task = service.spec.task
    reordered = replace(task, container=replace(task.container, env=task.container.env[::-1]))
    await cluster.write(lambda tx: tx.update(replace(service, spec=replace(service.spec, task=reordered))))
    assert ("changed", "settings") in await shown(pyswarm)


async def test_repeated_failures_take_one_line(pyswarm: PyswarmCli, cluster: MemoryCluster):
    constraint = ("--constraint", "node.hostname==w1")
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name", "web", *constraint, "nginx")
    for _ in range(90):
        cluster.clock.advance(2 * SECOND)
        await end_task(cluster, TaskState.FAILED, "task: non-zero exit (7)")
    assert await shown(pyswarm) == [
        ("created", "nginx:latest, 1 task"),
        ("started", "web.1 on w1"),
        ("failed", "90 times, last web.1 on w1: task: non-zero exit (7)"),
        ("started", "web.1 on w1"),
    ]
    heading, *rows = (await pyswarm("service", "history", "--since", SINCE, "web")).stdout.splitlines()
    assert heading.split() == ["TIME", "EVENT", "DETAILS"]
    assert [re.match(r"\S+ [\d:]{8} - [\d:]{8}  ", row) is not None for row in rows] == [False, False, True, False]


async def test_clone_and_change_of_the_machine_are_shown(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await cluster.run("web", replicas=2)
    worker = next(node for node in cluster.nodes.values() if node.description.hostname == "w1")
    for fields in ({"machine_id": "first"}, {"clones": ("192.0.2.2",)}, {"machine_id": "second"}):
        await cluster.write(lambda tx, fields=fields: tx.change(tx.node(worker.id), **fields))
    assert [details for event, details in await shown(pyswarm) if event == "node"] == [
        "a clone of w1 is refused at 192.0.2.2",
        f"w1 continues on another machine, at {worker.status.addr}",
    ]
    assert "Refused Clones:\t192.0.2.2\n" in (await pyswarm("node", "inspect", "--pretty", "w1")).stdout


async def test_lost_and_drained_nodes_are_causes_of_moves(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await cluster.run("web", replicas=2)
    worker = next(node for node in cluster.nodes.values() if node.description.hostname == "w1")

    async def set_state(state: NodeState, message: str = "") -> None:
        node = cluster.nodes[worker.id]
        await cluster.write(lambda tx: tx.update(replace(node, status=NodeStatus(state, message, node.status.addr))))

    await set_state(NodeState.DOWN, "heartbeat failure")
    await set_state(NodeState.READY)
    events = await shown(pyswarm)
    down = events.index(("node", "w1 is down: heartbeat failure"))
    moved = next(details for event, details in events[down:] if event == "stopped")
    assert moved.endswith(" on w1: the node is down")
    assert ("node", "w1 is ready again") in events[down:]
    manager = next(node for node in cluster.nodes.values() if node.description.hostname == "vm")
    drained = replace(manager, spec=replace(manager.spec, availability=Availability.DRAIN))
    await cluster.write(lambda tx: tx.update(drained))
    events = await shown(pyswarm)
    last = events[events.index(("node", "the availability of vm is now drain")) :]
    assert [event for event, _ in last] == ["node", "stopped", "started"]
    assert last[1][1].endswith("on vm: the node is drained")


async def test_waiting_tasks_show_the_reason_of_the_scheduler(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name", "web", "--reserve-cpu", "99", "nginx")
    event, details = (await shown(pyswarm))[-1]
    assert event == "waiting"
    assert details.startswith("web.1: no suitable node (")


async def test_removed_service_has_a_history_and_the_log_names_the_user(
    pyswarm: PyswarmCli, cluster: MemoryCluster, capsys: pytest.CaptureFixture[str]
):
    await cluster.run("web")
    await pyswarm("service", "rm", *cluster.services)
    (logged,) = [line for line in capsys.readouterr().out.splitlines() if "a user changes a service" in line]
    assert {"change=remove", "service=web", f"user={getuser()}"} <= set(logged.split())
    events = await shown(pyswarm)
    assert [event for event, _ in events] == ["created", "started", "removed"]
    refused = await pyswarm.run("service", "history", "other")
    assert refused.exit == 1
    assert "service other not found" in refused.stderr


async def test_stored_tasks_complete_the_history_after_a_restart_of_the_manager(
    pyswarm: PyswarmCli, session: aiohttp.ClientSession, cluster: MemoryCluster
):
    """A restored snapshot clears the recorded changes, but contains the tasks."""
    await cluster.run("web")
    started = cluster.clock.now()

    def begin(tx: Transaction) -> None:
        for task in list(tx.tasks()):
            tx.update(replace(task, status=replace(task.status, started_at=started)))

    await cluster.write(begin)
    await end_task(cluster, TaskState.FAILED, "task: non-zero exit (7)")
    store = cluster.store
    store.restore(store.index, store.freeze()())
    events = await shown(pyswarm)
    assert [event for event, _ in events][:2] == ["started", "failed"]
    url = f"http://socket/pyswarm/services/web/history?since={SINCE}"
    async with session.get(url) as response:
        assert "CompleteSince" in await response.json()
    shown_text = (await pyswarm("service", "history", "--since", SINCE, "web")).stdout
    assert shown_text.startswith("This manager no longer has all events before ")
