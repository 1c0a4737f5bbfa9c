"""`service history`: what happened to the volumes of a service."""

import json

import pytest

from core.clock import SECOND
from core.model import DataLeft, LocalVolume, NodeState, Volume, VolumeAction
from core.settings.volumes import BACKUP
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.memory.volume_agents import run_database
from tests.support.memory.volume_cluster import mount

LEFT = ("volume", "a task starts without the data of data: the data is on w1, which is down")


async def shown(pyswarm: PyswarmCli, service: str = "db", *, after_start: bool = True) -> list[tuple[str, str]]:
    """Return the event and details of each line, by default those after the first task's start."""
    done = await pyswarm("service", "history", "--since", str(START // SECOND), "--format", "json", service)
    events = [(event["Event"], event["Details"]) for event in json.loads(done.stdout)["Events"]]
    return events[events.index(("started", "db.1 on w1")) + 1 :] if after_start else events


async def test_pinned_task_waits_for_its_node_until_the_volume_is_forgotten(pyswarm, cluster: MemoryCluster):
    agents = await run_database(cluster, mount(placement="pin"))
    await agents.set_state("w1", NodeState.DOWN)
    cluster.clock.advance(60 * SECOND)
    await agents.command(VolumeAction.FORGET, node_is_off=True)
    assert await shown(pyswarm) == [
        ("node", "w1 is down"),
        ("waiting", "db.1 on w1: the node is down, and has the data of data"),
        ("volume", "data was forgotten: the next task starts with an empty volume"),
        ("volume", "data is created on w2"),
        ("stopped", "db.1 on w1: the node is down"),
        ("started", "db.1 on w2"),
    ]


async def test_each_start_without_the_data_says_where_the_data_is(pyswarm, cluster: MemoryCluster):
    agents = await run_database(cluster, mount(placement="prefer"))
    await agents.set_state("w1", NodeState.DOWN)
    assert await shown(pyswarm) == [
        ("node", "w1 is down"),
        LEFT,
        ("stopped", "db.1 on w1: the node is down"),
        ("started", "db.1 on w2"),
    ]
    await agents.add("w3")
    await agents.set_state("w2", NodeState.DOWN)
    await agents.command(VolumeAction.ADOPT, node="w3")
    assert [details for event, details in await shown(pyswarm) if event == "volume"][1:] == [
        "a task starts without the data of data: the latest data is on w2, and earlier data on w1",
        "data was adopted on w3: it keeps its present data",
    ]


async def test_start_without_the_data_is_shown_after_a_restart_of_the_manager(pyswarm, cluster: MemoryCluster):
    agents = await run_database(cluster, mount(placement="prefer"))
    await agents.set_state("w1", NodeState.DOWN)
    cluster.store.restore(cluster.store.index, cluster.store.freeze()())
    assert LEFT in await shown(pyswarm, after_start=False)


async def test_record_of_an_earlier_version_keeps_its_text(pyswarm, cluster: MemoryCluster):
    await run_database(cluster, mount(placement="prefer"))
    for left in (DataLeft(hostname="w2", reason="has lost the volume"), None):
        await cluster.write(lambda tx, left=left: tx.change(tx.named(Volume, "data"), left=left))
    assert ("volume", "a task starts without the data of data: the data is missing on w2") in await shown(pyswarm)


async def test_adoption_names_the_new_home(pyswarm, cluster: MemoryCluster):
    agents = await run_database(cluster, mount(placement="pin"))
    await agents.report("w2", volumes=(LocalVolume("data"),))
    await agents.command(VolumeAction.ADOPT, node="w2")
    assert (await shown(pyswarm))[0] == ("volume", "data was adopted on w2")


@pytest.mark.parametrize(
    ("action", "subject", "result"),
    [
        (VolumeAction.MOVE, "the move of data from w1 to w2", "data was moved from w1 to w2"),
        (
            VolumeAction.RESTORE,
            "the restore of data on w2 from the latest backup",
            "data was restored on w2 from snapshot 4f2a9c1e",
        ),
    ],
)
async def test_transfers_show_their_begin_and_result(pyswarm, cluster: MemoryCluster, action, subject, result):
    agents = await run_database(cluster, mount(placement="pin", backup="nas"))
    await agents.follow_orders()
    await agents.command(VolumeAction.UPDATE, labels={BACKUP: "off"})
    await agents.command(action, node="w2")
    await agents.command(VolumeAction.CANCEL)
    await agents.command(action, node="w2")
    await agents.follow_orders(2, error="the disk is full")
    await agents.command(action, node="w2")
    cluster.agents.stops_tasks = False
    await agents.follow_orders(2)
    cluster.agents.stops_tasks = True
    await agents.follow_orders(2)
    begins = ("volume", f"{subject} begins")
    assert [item for item in await shown(pyswarm) if item[0] != "waiting"] == [
        begins,
        ("volume", f"{subject} was cancelled"),
        begins,
        ("volume", f"{subject} failed: the disk is full"),
        begins,
        ("stopped", f"db.1 on w1: for the {action.name.lower()} of data"),
        ("volume", result),
        ("started", "db.1 on w2"),
    ]


async def test_repeated_failures_of_backups_take_one_line_and_concern_only_the_users(pyswarm, cluster: MemoryCluster):
    await cluster.run("web")
    agents = await run_database(cluster, mount(backup="nas every=10s"))
    await agents.follow_orders(3, error="wrong password")
    assert await shown(pyswarm) == [("backup failed", "3 times, last data: wrong password")]
    assert [event for event, _ in await shown(pyswarm, "web", after_start=False)] == ["created", "started"]
