"""The calls for volumes and backup targets on the socket. The tests store the nodes' reports themselves."""

import json
from dataclasses import replace
from typing import Any

import aiohttp
import pytest

from core.clock import SECOND
from core.model import (
    BackupSnapshot,
    CopyKind,
    LocalState,
    LocalVolume,
    NodeState,
    NodeStatus,
    TransferStep,
    Volume,
    VolumeCopy,
    VolumeJobStatus,
    VolumeRuns,
)
from core.settings.volumes import BACKUP, PLACEMENT
from manager.server.recovery import with_first_node
from manager.storage.volumes.orders import orders_for
from pyswarm.daemon.api.endpoints import VOLUME_ACTIONS
from pyswarm.daemon.wire.json_types import show_time
from tests.api.http.volume_calls import PASSWORD, TARGET, TARGETS, VOLUMES, Api
from tests.support.data.generated_specs import every_damage
from tests.support.memory.memory_cluster import START, MemoryCluster

DATA = f"{VOLUMES}/data"


def service(name: str, source: str, replicas: int = 1) -> dict[str, Any]:
    mount = {"Type": "volume", "Source": source, "Target": "/data"}
    template = {
        "ContainerSpec": {"Image": "busybox", "Mounts": [mount]},
        "Placement": {"Constraints": ["node.role==worker"]},
    }
    return {"Name": name, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": replicas}}}


@pytest.fixture
async def api(session: aiohttp.ClientSession, cluster: MemoryCluster) -> Api:
    """A cluster in which the service db has the pinned volume `data` of 1,000 bytes on w1. w2 is empty."""
    api = Api(session, cluster)
    await api.change(cluster.cluster, spec=replace(cluster.cluster.spec, volume_placement="pin"))
    await api.add_node("w1")
    await api.post("/services/create", service("db", "data"), 201)
    await api.report("w1", volumes=(LocalVolume("data", api.volume.id, 1, size=1000),))
    await api.add_node("w2")
    return api


async def test_volume_has_its_home_users_and_copies(api: Api):
    aside = VolumeCopy("data", "c1", CopyKind.SET_ASIDE, 7, at=START, expires_at=START + SECOND)
    await api.report("w2", volumes=(LocalVolume("data"),), copies=(aside, VolumeCopy("other", "c2")))
    shown, stored, w2 = await api.get(DATA), api.volume, {"NodeID": api.node("w2").id, "Hostname": "w2"}
    assert shown == {
        "ID": stored.id,
        "Version": {"Index": stored.meta.version},
        "CreatedAt": show_time(stored.meta.created_at),
        "UpdatedAt": show_time(stored.meta.updated_at),
        "Name": "data",
        "Bound": True,
        "NodeID": api.node("w1").id,
        "Hostname": "w1",
        "NodeState": "ready",
        "Generation": 1,
        "HasData": True,
        "Size": 1000,
        "Placement": "pin",
        "Labels": {},
        "Services": ["db"],
        "Problems": [],
        "Removing": False,
        "RemovalError": "",
        "Snapshots": [],
        "Copies": [
            {**w2, "ID": "", "Kind": "volume", "Size": 0},
            {**w2, "ID": "c1", "Kind": "set-aside", "Size": 7, "At": show_time(START)}
            | {"ExpiresAt": show_time(START + SECOND)},
        ],
    }
    assert await api.get(VOLUMES) == [shown] == [await api.get(f"{VOLUMES}/{stored.id}")]
    for ref in ("dat", "DATA", stored.id[:12]):
        assert await api.get(f"{VOLUMES}/{ref}", 404) == f"volume {ref} not found"


async def test_lists_have_filters_and_unbound_volumes(api: Api):
    await api.report("w2", volumes=(LocalVolume("cache"), LocalVolume("gone", state=LocalState.REMOVED)))
    await api.post(f"{DATA}/update", {"Labels": {"team": "a"}})
    await api.cluster.run("web")

    async def listed(**filters: str) -> list[str]:
        found = await api.get(VOLUMES, all="1", filters={key: [value] for key, value in filters.items()})
        return [volume["Name"] for volume in found]

    assert len(await api.get(VOLUMES)) == 1
    unbound = {"Name": "cache", "Bound": False, "NodeID": api.node("w2").id, "Hostname": "w2", "Services": []}
    assert (await api.get(VOLUMES, all="1"))[1:] == [unbound]
    assert (await listed(name="ca"), await listed(node="w2"), await listed(node="w1")) == (["cache"],) * 2 + (["data"],)
    assert (await listed(service="db"), await listed(label="team=a")) == (["data"], ["data"])
    assert await listed(service="web") == await listed(label="team=b") == []
    assert await api.get(VOLUMES, 404, filters={"node": ["w9"]}) == "node w9 not found"
    assert "valid filters: id, label, name, node, service" in await api.get(VOLUMES, 400, filters={"nod": ["w1"]})


async def test_lost_home_is_shown_as_a_problem(api: Api):
    assert await api.get("/pyswarm/services/db/volumes") == {"Problems": []}
    await api.change(api.node("w1"), status=NodeStatus(NodeState.DOWN))
    shown = await api.get(DATA)
    assert (shown["NodeState"], "w1" in shown["Problems"][0]) == ("down", True)
    (problem,) = (await api.get("/pyswarm/services/db/volumes"))["Problems"]
    assert problem in (await api.get("/pyswarm/services/db/explain"))["Volumes"]
    await api.call("DELETE", "/nodes/w1", force="1")
    (shown,) = await api.get(VOLUMES, filters={"node": ["w1"]})
    assert (shown["NodeState"], shown["Hostname"], shown["Size"]) == ("removed", "w1", 0)


async def test_forget_needs_the_confirmation_that_the_node_is_off(api: Api):
    await api.call("DELETE", "/services/db")
    await api.change(api.node("w1"), status=NodeStatus(NodeState.DOWN))
    assert "--node-is-off" in await api.post(f"{DATA}/forget", {}, 400)
    shown = await api.post(f"{DATA}/forget", {"NodeIsOff": True})
    assert (shown["NodeID"], shown["Hostname"], shown["NodeState"], shown["Generation"]) == ("", "", "", 2)


async def test_restored_cluster_finds_the_home_when_its_node_joins_again(api: Api):
    await api.add_target()
    before, targets, marked = api.volume, await api.get(TARGETS), api.node("w1").volumes.volumes
    await api.cluster.write(lambda tx: with_first_node(tx, replace(api.node("vm"), id="first"), START))
    assert (await api.get(DATA)).items() >= {"ID": before.id, "Hostname": "w1", "NodeState": "removed"}.items()
    await api.add_node("w2")
    assert [task.node_id for task in api.cluster.store.tasks()] == [""]
    await api.add_node("w1")
    await api.report("w1", volumes=marked)
    assert (await api.get(DATA)).items() >= {"NodeID": api.node("w1").id, "Generation": 1, "Problems": []}.items()
    assert [task.node_id for task in api.cluster.store.tasks()] == [api.node("w1").id]
    assert await api.get(TARGETS) == targets


async def test_unbound_volume_is_adopted(api: Api):
    await api.report("w2", volumes=(LocalVolume("old"),))
    assert "it exists on w2" in await api.get(f"{VOLUMES}/old", 404)
    shown = await api.post(f"{VOLUMES}/old/adopt", {"Node": "w2"})
    assert (shown["Name"], shown["Bound"], shown["Hostname"]) == ("old", True, "w2")


async def test_move_shows_its_progress_but_no_ticket(api: Api):
    transfer = (await api.post(f"{DATA}/move", {"Node": "w2"}))["Transfer"]
    assert transfer.items() >= {"Kind": "move", "Hostname": "w2", "Step": "copying", "Copied": 0, "Error": ""}.items()
    (receive,) = orders_for(api.cluster.store, api.node("w2").id).jobs
    await api.report("w2", jobs=(VolumeJobStatus(receive.id, is_ready=True),))
    (send,) = orders_for(api.cluster.store, api.node("w1").id).jobs
    await api.report("w1", jobs=(VolumeJobStatus(send.id, copied=300, total=1000),))
    shown = await api.get(DATA)
    assert (shown["Transfer"]["Copied"], shown["Transfer"]["Total"]) == (300, 1000)
    assert send.ticket not in json.dumps(shown)
    assert (await api.post(f"{DATA}/cancel", {}))["Transfer"]["Step"] == "failed"


async def test_move_is_installing_until_the_new_home_confirms_the_data(api: Api):
    await api.post(f"{DATA}/move", {"Node": "w2"})
    done = replace(api.volume.transfer, step=TransferStep.DONE)
    await api.change(api.volume, transfer=done, node_id=api.node("w2").id, generation=2, is_installed=False)
    assert (await api.get(DATA))["Transfer"].items() >= {"Step": "done", "Installing": True, "Error": ""}.items()
    await api.report("w2", volumes=(LocalVolume("data", error="the disk is full"),))
    assert (await api.get(DATA))["Transfer"].items() >= {"Installing": True, "Error": "the disk is full"}.items()
    await api.change(api.volume, is_installed=True)
    assert (await api.get(DATA))["Transfer"].items() >= {"Installing": False, "Error": ""}.items()


async def test_backups_are_shown_and_restored_under_another_name(api: Api):
    await api.add_target()
    snapshots = (BackupSnapshot("aaaa", START, 5, "earlier"), BackupSnapshot("bbbb", START, 6, api.volume.data_tag))
    runs = VolumeRuns(started_at=START, finished_at=START, data_at=START, place="offsite")
    await api.change(api.volume, backup=runs, snapshots=snapshots)
    shown, at = await api.get(DATA), show_time(START)
    times = {"StartedAt": at, "FinishedAt": at, "DataAt": at}
    assert shown["Backup"] == {"Target": "offsite", "Every": 0, "Running": False, "Error": ""} | times | {
        "Overdue": False,
        "Check": {"State": "unchecked", "Running": True, "Writer": "w1", "Reader": ""},
    }
    assert [(item["ID"], item["Current"]) for item in shown["Snapshots"]] == [("aaaa", False), ("bbbb", True)]
    trial = await api.post(f"{VOLUMES}/{shown['ID']}/restore", {"NewName": "trial", "Node": "w2", "Snapshot": "bbbb"})
    assert (trial["Name"], trial["Transfer"]["Kind"], trial["Transfer"]["Hostname"]) == ("trial", "restore", "w2")
    assert api.cluster.store.named(Volume, "trial").transfer.of_volume == "data"


async def test_scheduled_backup_is_shown(api: Api):
    await api.add_target()
    await api.post(f"{DATA}/update", {"Labels": {BACKUP: "offsite every=1h"}})
    backup = (await api.post(f"{DATA}/backup", {}))["Backup"]
    assert (backup["Target"], backup["Every"], backup["Running"]) == ("offsite", 3600 * SECOND, True)
    assert "DataAt" not in backup
    (job,) = orders_for(api.cluster.store, api.node("w1").id).jobs
    await api.report("w1", jobs=(VolumeJobStatus(job.id, copied=3, total=10),))
    assert (await api.get(DATA))["Backup"].items() >= {"Copied": 3, "Total": 10}.items()


async def test_removal_lasts_until_the_node_has_deleted_the_data(api: Api):
    assert (await api.call("DELETE", DATA, status=400)).startswith("volume data is in use by db")
    await api.call("DELETE", "/services/db")
    await api.call("DELETE", DATA, status=204)
    assert (await api.get(DATA))["Removing"]
    (job,) = orders_for(api.cluster.store, api.node("w1").id).jobs
    await api.report("w1", volumes=(), jobs=(VolumeJobStatus(job.id, is_done=True),))
    await api.get(DATA, 404)


async def test_removal_of_one_copy_keeps_the_volume(api: Api):
    await api.report("w2", copies=(VolumeCopy("data", "c1"),))
    await api.call("DELETE", DATA, status=204, node="w2", copy="c1")
    assert [(item.node_id, item.copy_id) for item in api.volume.removals] == [(api.node("w2").id, "c1")]
    assert not api.volume.removed


@pytest.mark.parametrize("action", VOLUME_ACTIONS)
async def test_keys_that_an_action_would_ignore_are_refused(api: Api, action: str):
    before = api.cluster.store.index
    for key in ("Nod", "Node" if action == "update" else "RemovedLabels"):
        assert f"{key} is not a key of this request" in await api.post(f"{DATA}/{action}", {key: "w2"}, 400)
    assert api.cluster.store.index == before


@pytest.mark.parametrize(
    ("path", "body"),
    [
        (f"{TARGETS}/create", {**TARGET, "Name": "second"}),
        (f"{DATA}/update", {"Labels": {BACKUP: "offsite"}, "RemovedLabels": ["a"]}),
        (f"{DATA}/restore", {"Node": "w2", "Snapshot": "abcd", "Target": "offsite", "NewName": "trial"}),
    ],
)
async def test_body_with_one_invalid_value_causes_no_internal_error(api: Api, session, path: str, body: Any):
    await api.add_target()
    statuses = set()
    for sent in (*every_damage(body), body):
        async with session.post(f"http://socket{path}", json=sent) as response:
            assert response.status < 500, sent
            statuses.add(response.status)
    assert 400 in statuses
    assert min(statuses) < 300
    await api.get(VOLUMES)


async def test_settings_are_checked_and_can_be_removed(api: Api):
    assert "use pin, move, prefer or any" in await api.post(f"{DATA}/update", {"Labels": {PLACEMENT: "x"}}, 400)
    assert (await api.post(f"{DATA}/update", {"Labels": {PLACEMENT: "move"}}))["Placement"] == "move"
    assert (await api.post(f"{DATA}/update", {"RemovedLabels": [PLACEMENT]}))["Placement"] == "pin"


async def test_plans_and_warnings_name_the_volumes(api: Api):
    plan = await api.post("/pyswarm/services/volumes", service("db", "data"))
    assert plan == {"Plan": ["volume data is on w1 (placement pin)"], "Warnings": []}
    assert "volume data stays on w1" in (await api.get("/pyswarm/nodes/w1/volumes"))["Drain"][0]
    assert await api.get("/pyswarm/nodes/w2/volumes") == {"Drain": []}
    spec = service("web", "cache") | {"UpdateConfig": {"Order": "start-first"}}
    warnings = (await api.post("/pyswarm/services/volumes", spec))["Warnings"]
    assert "two tasks would write to volume cache" in warnings[0]
    warnings = [f"WARNING: {text}" for text in warnings]
    assert (await api.post("/services/create", spec, 201))["Warnings"] == warnings
    version = (await api.get("/services/web"))["Version"]["Index"]
    assert (await api.post("/services/web/update", spec, version=version))["Warnings"] == warnings


async def test_backup_targets_are_created_listed_and_removed(api: Api):
    target_id = await api.add_target()
    shown = await api.get(f"{TARGETS}/offsite")
    assert (set(shown), shown["Spec"]) == ({"ID", "Version", "CreatedAt", "UpdatedAt", "Spec"}, TARGET)
    assert (
        await api.get(TARGETS, filters={"label": ["a=b"]}) == [shown] == [await api.get(f"{TARGETS}/{target_id[:8]}")]
    )
    assert await api.get(TARGETS, filters={"name": ["on"]}) == []
    assert "backup target offsite already exists" in await api.post(f"{TARGETS}/create", TARGET, 409)
    assert "Password is not a key" in await api.post(f"{TARGETS}/create", {**TARGET, "Password": PASSWORD}, 400)
    await api.post(f"{TARGETS}/create", {**TARGET, "Name": "b", "URL": f"rest:https://me:{PASSWORD}@host/"}, 400)
    await api.call("DELETE", f"{TARGETS}/offsite", status=204)
    assert await api.get(f"{TARGETS}/offsite", 404) == "backup target offsite not found"


async def test_swarm_spec_has_the_default_placement(api: Api):
    async def update(status: int = 200, **fields: str) -> str:
        swarm = await api.get("/swarm")
        del swarm["Spec"]["VolumePlacement"]
        await api.post("/swarm/update", {**swarm["Spec"], **fields}, status, version=swarm["Version"]["Index"])
        return (await api.get("/swarm"))["Spec"]["VolumePlacement"]

    assert await update(VolumePlacement="Move") == "move"
    assert await update() == await update(VolumePlacement="") == await update(400, VolumePlacement="stay") == "move"


async def test_new_cluster_gets_the_requested_placement(session: aiohttp.ClientSession):
    api = Api(session, None)
    refusal = await api.post("/swarm/init", {"Spec": {"VolumePlacement": "stay"}}, 400)
    assert refusal == "invalid Spec.VolumePlacement 'stay': use pin, move, prefer or any"
    await api.post("/swarm/init", {"Spec": {"VolumePlacement": "any"}})
    assert (await api.get("/swarm"))["Spec"]["VolumePlacement"] == "any"


async def test_node_description_has_the_version_if_it_is_known(api: Api):
    assert (await api.get("/nodes/w1"))["Description"]["PyswarmVersion"] == "0.3.0"
    await api.change(api.node("w1"), description=replace(api.node("w1").description, version=""))
    assert "PyswarmVersion" not in (await api.get("/nodes/w1"))["Description"]


async def test_events_report_volumes_and_targets_but_no_sizes(api: Api, engine, after_all_events: int):
    of_nodes = await api.events(after_all_events, type="node")
    await api.report("w1", volumes=(LocalVolume("data", api.volume.id, 1, size=2000),))
    assert await api.events(after_all_events, type="node") == of_nodes
    await api.add_target()
    await api.call("DELETE", f"{TARGETS}/offsite", status=204)
    of_targets = await api.events(after_all_events, type="backup-target")
    assert [(event["Action"], event["Actor"]["Attributes"]) for event in of_targets] == [
        ("create", {"name": "offsite"}),
        ("remove", {"name": "offsite"}),
    ]
    await api.post(f"{DATA}/move", {"Node": "w2"})
    local = {"Type": "volume", "Action": "mount", "Actor": {"ID": "data"}, "scope": "local", "timeNano": START - 1}
    engine.events = [local]
    first, created, *_, last = await api.events(after_all_events, type="volume")
    assert (first, created["Action"], created["Actor"]["ID"]) == (local, "create", api.volume.id)
    assert last["Actor"]["Attributes"] == {"name": "data", "transfer.new": "copying"}


async def test_watch_names_changed_volumes_and_targets_but_no_sizes(api: Api, session: aiohttp.ClientSession):
    async with session.get("http://socket/pyswarm/watch?follow=1") as response:
        while json.loads(await response.content.readline()) != {"Complete": True}:
            pass
        await api.report("w1", volumes=(LocalVolume("data", api.volume.id, 1, size=2000),))
        await api.post(f"{DATA}/update", {"Labels": {"a": "b"}})
        await api.add_target()
        changed = [json.loads(await response.content.readline())["Changed"] for _ in range(3)]
    assert changed == [["volume"], ["secret"], ["backup-target"]]


async def test_reads_wait_for_acknowledged_changes(api: Api):
    for path in (VOLUMES, DATA, TARGETS, "/pyswarm/services/db/volumes", "/pyswarm/nodes/w1/volumes"):
        before = api.cluster.read_barriers
        await api.get(path)
        assert api.cluster.read_barriers == before + 1, path
