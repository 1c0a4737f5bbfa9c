"""`pyswarm volume`, and what the other commands say about volumes. `Nodes` takes the place of the agents."""

import asyncio
import json
import re
import signal
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import NoQuorum, Unavailable
from core.model import BackupSnapshot, CopyKind, LocalVolume, NodeState, TaskState, Volume, VolumeCopy
from core.settings.volumes import MOVE_ON_DRAIN, PLACEMENT, STANDBY
from manager.transactions.services import create_service
from pyswarm.cli.volume.waiting import wait_for_transfer
from pyswarm.client.connection import Client
from pyswarm.client.errors import OperationFailed
from pyswarm.client.progress.report import Report
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster, make_native
from tests.support.memory.volume_agents import MIB, VolumeAgents
from tests.support.memory.volume_cluster import mount, using
from tests.support.servers.repositories import CREDENTIALS, damage_snapshot, new_repository
from tests.support.waiting import eventually
from worker.volumes.restic import Repository

SHOP = """
services:
  db:
    image: busybox
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1ms}}
volumes:
  data: {%s}
"""


class Nodes(VolumeAgents):
    def __init__(self, cluster: MemoryCluster, pyswarm: PyswarmCli) -> None:
        super().__init__(cluster)
        self._pyswarm = pyswarm

    @property
    def volume(self) -> Volume | None:
        return self.cluster.store.named(Volume, "shop_data")

    async def run(self, line: str, **result) -> Result:
        """Run a command while the agents follow their orders."""
        command = asyncio.create_task(self._pyswarm.run(*line.split()))
        while not command.done():
            await self.follow_orders(**result)
            await asyncio.wait([command], timeout=0.03)
        return command.result()


async def stack(pyswarm: PyswarmCli, verb: str, *flags: str, volume: str = "") -> Result:
    resolve = ["--resolve-image=never"] if verb == "deploy" else []
    return await pyswarm.run("stack", verb, "-c", "-", *resolve, *flags, "shop", stdin=SHOP % volume)


@pytest.fixture
async def nodes(cluster: MemoryCluster, pyswarm: PyswarmCli) -> Nodes:
    """A cluster in which the service shop_db has the pinned volume shop_data on w1. w2 is empty."""
    nodes = Nodes(cluster, pyswarm)
    spec = replace(cluster.cluster.spec, volume_placement="pin")
    await cluster.write(lambda tx: tx.update(replace(cluster.cluster, spec=spec)))
    await nodes.add("w1")
    assert (await stack(pyswarm, "deploy", "-d")).exit == 0
    await nodes.add("w2")
    await nodes.follow_orders()
    return nodes


async def add_backups(pyswarm: PyswarmCli) -> Result:
    await pyswarm("secret", "create", "keys", "-", stdin="RESTIC_PASSWORD=x\n")
    created = await pyswarm("volume", "target", "create", "nas", "/mnt/nas", "--secret", "keys")
    await pyswarm("volume", "update", "shop_data", "--backup", "nas every=1h")
    return created


def cells(result: Result) -> list[list[str]]:
    return [re.split(r" {2,}", line.strip()) for line in result.stdout.splitlines()]


async def test_ls_shows_bound_volumes_and_with_all_the_others(pyswarm, nodes):
    await nodes.report("w2", volumes=(LocalVolume("cache"),))
    assert cells(await pyswarm("volume", "ls", "--all")) == [
        ["NAME", "NODE", "SIZE", "SERVICES", "PLACEMENT", "BACKUP", "STANDBY", "STATUS"],
        ["cache", "w2", "-", "-", "-", "-", "-", "not bound"],
        ["shop_data", "w1", "10MiB", "shop_db", "pin", "-", "-", "in use"],
    ]
    assert (await pyswarm("volume", "ls", "-q")).stdout == "shop_data\n"
    assert (await pyswarm("volume", "ls", "-q", "--filter", "node=w2")).stdout == ""


async def test_inspect_shows_the_cron_schedule_of_backups_and_their_next_time(pyswarm, nodes):
    await add_backups(pyswarm)
    await pyswarm("volume", "update", "shop_data", "--backup", "nas cron=30 2 1,15 * * timezone=Europe/Berlin")
    pretty = (await pyswarm("volume", "inspect", "--pretty", "shop_data")).stdout
    assert " Schedule:\t30 2 1,15 * * (Europe/Berlin)\n Next run:\t2026-12-01 02:30:00 CET\n Newest copy" in pretty


async def test_inspect_lists_the_copies_and_rm_deletes_one(pyswarm, nodes):
    await nodes.report("w2", copies=(VolumeCopy("shop_data", "c1", CopyKind.SET_ASIDE, MIB, at=START),))
    pretty = await pyswarm("volume", "inspect", "--pretty", "shop_data")
    assert cells(pretty)[-1][:4] == ["w2", "c1", "set-aside", "1MiB"]
    assert (await pyswarm("volume", "inspect", "-f", "{{.Hostname}}", "shop_data")).stdout == "w1\n"
    removed = await nodes.run("volume rm shop_data --node w2 --copy c1")
    assert (removed.exit, removed.lines[-1]) == (0, "Deleted the copy c1 of shop_data on w2.")
    assert nodes.volume.node_id == nodes["w1"].id


async def test_update_sets_and_unsets_settings(pyswarm, nodes):
    await pyswarm("volume", "update", "shop_data", "--placement", "move", "--standby", "off")
    assert nodes.volume.spec.labels == {PLACEMENT: "move", STANDBY: "off"}
    await pyswarm("volume", "update", "shop_data", "--unset", "placement")
    assert nodes.volume.spec.labels == {STANDBY: "off"}


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("volume create --driver local data", "a volume is created on the node of the first task that mounts it"),
        ("volume update data", "nothing to change"),
        ("volume update data --standby 1s", "the interval must be at least 10s"),
        ("volume update data --sharing all --unset sharing", "--sharing cannot be used with --unset sharing"),
        ("volume rm data --node w1", "give --node, --copy and one volume"),
        ("volume move data --to w1 --cancel", "--cancel cannot be used with --to"),
        ("node update --move-volumes w1", "--move-volumes needs --availability drain"),
    ],
)
async def test_wrong_use_is_refused_before_any_call(tmp_path, line, error):
    result = await PyswarmCli(tmp_path / "none.sock").run(*line.split())
    assert result.exit != 0
    assert error in result.stderr


async def test_move_waits_and_says_what_becomes_of_the_old_copy(nodes):
    moved = await nodes.run("volume move shop_data")
    assert (moved.exit, moved.lines[0]) == (0, "Moving shop_data from w1 to w2")
    assert moved.lines[-1] == "shop_data is now on w2. The old copy on w1 is deleted after 24 hours."
    assert nodes.volume.node_id == nodes["w2"].id


async def test_failed_move_exits_with_the_reason(nodes):
    failed = await nodes.run("volume move shop_data --to w2", error="the disk is full")
    assert failed.exit == 1
    assert re.search(r"the disk is full\nThe data of shop_data on w1 is unchanged", failed.stderr)


async def test_move_shows_a_bar_survives_a_lost_leader_and_continues_after_an_interrupt(pyswarm, nodes):
    async with pyswarm.on_a_terminal("volume", "move", "shop_data") as terminal:
        await terminal.shows("copying to w2")
        nodes.cluster.error, reads = Unavailable("no leader"), nodes.cluster.read_barriers
        await eventually("two failed polls", lambda: nodes.cluster.read_barriers >= reads + 2)
        nodes.cluster.error = None
        await nodes.follow_orders(2, is_done=False, copied=5 * MIB, total=10 * MIB)
        await terminal.shows(f"copied: 5MiB/10MiB [{'=' * 25}>")
        terminal.press(b"\x03")
        assert await terminal.ended() == 128 + signal.SIGINT
    assert "The operation continues in the cluster" in terminal.text
    assert nodes.volume.transfer.is_active
    await pyswarm("volume", "move", "shop_data", "--cancel")
    assert not nodes.volume.transfer.is_active


async def test_move_says_what_a_lost_quorum_means_for_its_tasks(pyswarm, nodes, socket_path):
    await pyswarm("volume", "move", "--detach", "shop_data")
    nodes.cluster.error = NoQuorum(1, 3)
    client = Client(f"unix://{socket_path}")
    client.wait_through_outages(print, 0)
    with pytest.raises(OperationFailed, match=r"(?s)lost its quorum.*they stay stopped until the managers"):
        await asyncio.to_thread(wait_for_transfer, client, "shop_data", lambda _: Report())


async def test_status_says_that_a_migration_of_no_stack_has_not_run_since_a_restore(pyswarm, nodes, cluster):
    await add_backups(pyswarm)
    flags = ("-d", "--no-resolve-image", "--restart-condition=none", "--mount=src=shop_data,dst=/data")
    await pyswarm("service", "create", "--name=migrate", *flags, "app")
    await nodes.follow_orders()
    (task,) = cluster.store.tasks_of_service(cluster.store.service_by_name("migrate").id)
    await cluster.write(lambda tx: tx.change(task, status=replace(task.status, state=TaskState.COMPLETE)))
    await nodes.run("volume backup shop_data")
    restored = await nodes.run("volume restore shop_data")
    assert "The tasks of shop_db now start with it" in restored.stdout
    assert "`pyswarm service update --force migrate`" in " ".join((await pyswarm.run("status")).stdout.split())


async def test_short_name_works_in_the_projects_folder_unless_data_is_replaced(pyswarm, nodes, tmp_path, monkeypatch):
    await add_backups(pyswarm)
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {db: {image: db}}")
    monkeypatch.chdir(tmp_path)
    assert (await nodes.run("volume backup data")).exit == 0
    assert (await pyswarm("volume", "backups", "-q", "data")).stdout == "4f2a9c1e\n"
    assert (await pyswarm("volume", "inspect", "--format={{.Name}}", "data")).stdout == "shop_data\n"
    assert (await pyswarm.run("volume", "forget", "data")).exit == 1


async def test_backup_is_listed_and_restored_after_the_loss_of_the_node(pyswarm, nodes):
    assert "outside the cluster" in (await add_backups(pyswarm)).stderr
    assert (await nodes.run("volume backup shop_data")).exit == 0
    assert (await pyswarm("volume", "backups", "-q", "shop_data")).stdout == "4f2a9c1e\n"
    same_name = await pyswarm.run("volume", "restore", "shop_data", "--as", "shop_data")
    assert (same_name.exit != 0, "--as needs a new name" in same_name.stderr) == (True, True)
    trial = await nodes.run("volume restore shop_data --as trial --from 4f2a9c1e --to w2")
    assert trial.lines[-2].startswith("Restored shop_data as trial on w2, with the data of 2026-")
    assert nodes.volume.node_id == nodes["w1"].id
    await nodes.set_state("w1", NodeState.DOWN)
    assert "--node-is-off" in (await pyswarm.run("volume", "restore", "shop_data")).stderr
    restored = await nodes.run("volume restore shop_data --node-is-off")
    assert restored.lines[-2].startswith("Restored shop_data on w2, with the data of 2026-")
    assert "The tasks of shop_db now start with it" in restored.lines[-2]
    assert "now start" not in trial.stdout
    assert restored.lines[-1].startswith("Old data on w1 is set aside when the node is back")


async def test_failed_backup_exits_with_the_reason_and_shows_in_ls(pyswarm, nodes):
    await add_backups(pyswarm)
    failed = await nodes.run("volume backup shop_data", error="wrong password")
    assert (failed.exit, failed.stderr.splitlines()[0]) == (1, "the backup of shop_data failed: wrong password")
    listed = await pyswarm("volume", "ls", "--format", "{{.Backup}}|{{.Status}}")
    assert listed.stdout == "none yet (failed)|needs attention\n"
    assert listed.stderr.startswith("WARNING: the backup of volume shop_data has failed")


async def test_target_is_listed_and_removed_once_no_volume_uses_it(pyswarm, nodes):
    await add_backups(pyswarm)
    assert cells(await pyswarm("volume", "target", "ls"))[1][1:4] == ["nas", "/mnt/nas", "keys"]
    assert json.loads((await pyswarm("volume", "target", "inspect", "nas")).stdout)[0]["Spec"]["URL"] == "/mnt/nas"
    assert (await pyswarm.run("volume", "target", "rm", "nas")).exit == 1
    await pyswarm("volume", "update", "shop_data", "--backup", "off")
    assert (await pyswarm("volume", "target", "rm", "nas")).stdout == "nas\n"


async def test_stack_rm_keeps_the_volume_and_volume_rm_deletes_it(pyswarm, nodes):
    removed = await pyswarm("stack", "rm", "shop")
    assert removed.stderr.splitlines() == [
        "WARNING: shop_db is removed, and stops serving volume shop_data on w1. The data stays",
        "Volume shop_data stays on w1. To delete its data: pyswarm volume rm shop_data",
    ]
    failed = await nodes.run("volume rm shop_data", error="it is in use")
    assert failed.exit == 1
    assert failed.stderr.splitlines() == [
        "WARNING: this deletes the data of volume shop_data on w1. No backup of it is known",
        "cannot delete the data of shop_data: it is in use",
    ]
    assert (await nodes.run("volume rm shop_data")).lines[-1] == "Removed shop_data."
    assert nodes.volume is None


async def test_stack_rm_with_volumes_deletes_only_the_volumes_of_the_stack(pyswarm, nodes, cluster):
    volumes = {"data": {}, "used": {}, "named": {"name": "other"}, "outer": {"name": "shop_outer", "external": True}}
    db = {"image": "busybox", "volumes": [f"{key}:/{key}" for key in volumes]}
    db["deploy"] = {"placement": {"constraints": ["node.role==worker"]}}
    text = json.dumps({"services": {"db": db}, "volumes": volumes})
    await pyswarm("stack", "deploy", "-d", "--resolve-image=never", "-c", "-", "shop", stdin=text)
    await nodes.follow_orders(2)
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--mount=src=shop_used,dst=/a,ro", "busybox")
    assert "leave out --detach" in (await pyswarm.run("stack", "rm", "--volumes", "-d", "shop")).stderr
    removed = await nodes.run("stack rm --volumes shop")
    assert (removed.exit, removed.lines[-1]) == (0, "Removing volume shop_data")
    assert {volume.spec.name for volume in cluster.store.all(Volume)} == {"shop_used", "other", "shop_outer"}
    assert re.findall(r"Volume (\w+) stays", removed.stderr) == ["other", "shop_outer", "shop_used"]


async def test_stack_rm_with_volumes_reports_failures_and_can_be_repeated(pyswarm, nodes):
    failed = await nodes.run("stack rm --volumes shop", error="it is in use")
    assert (failed.exit, failed.stderr.splitlines()[1:]) == (1, ["Failed to remove volume shop_data: it is in use"])
    await nodes.set_state("w1", NodeState.DOWN)
    failed = await nodes.run("stack rm --volumes shop")
    assert (failed.exit, "has data on w1, which is not ready" in failed.stderr) == (1, True)
    await nodes.set_state("w1", NodeState.READY)
    assert ((await nodes.run("stack rm --volumes shop")).exit, nodes.volume) == (0, None)


async def test_ttl_is_shown_and_removes_a_new_stack_with_its_volume(pyswarm, nodes, cluster):
    for verb in ("plan", "deploy"):
        refused = await stack(pyswarm, verb, "-d", "--ttl=2h")
        assert (refused.exit, "only a new stack can get one" in refused.stderr) == (1, True)
    await nodes.run("stack rm --volumes shop")
    for verb in ("plan", "deploy"):
        assert "2h0m0s after its last deployment" in (await stack(pyswarm, verb, "-d", "--ttl=2h")).stderr
    await nodes.follow_orders()
    assert "--ttl 0 to keep it" in (await stack(pyswarm, "deploy", "-d")).stderr
    listed, note = (
        await pyswarm("stack", "ls"),
        "note: stack shop has a ttl, and is removed with the data of its volumes",
    )
    assert cells(listed) == [["NAME", "SERVICES"], ["shop", "1"]]
    assert listed.stderr.startswith(f"{note} in 1h59m")
    assert note in (await pyswarm("stack", "explain", "shop")).stderr
    cluster.clock.advance(2 * 3600 * 10**9)
    for _ in range(15):
        await nodes.change("w2")  # the controllers notice the time only after a write
        await nodes.follow_orders()
    assert (cluster.services, nodes.volume, cluster.store.network_by_name("shop_default")) == ({}, None, None)


async def test_rm_waits_for_the_task_of_a_removed_service(pyswarm, cluster, nodes):
    cluster.agents.stops_tasks = False
    await pyswarm("service", "rm", *cluster.services)
    before = cluster.read_barriers
    removal = asyncio.create_task(pyswarm("volume", "rm", "shop_data"))
    await eventually("it has asked repeatedly", lambda: removal.done() or cluster.read_barriers > before + 15)
    assert not removal.done()
    cluster.agents.stops_tasks = True
    await cluster.add_node("w9")  # any change lets the agents report

    while not removal.done():
        await nodes.follow_orders(1)
        await asyncio.sleep(0.05)
    assert "Waiting until the last task" in removal.result().stderr
    assert nodes.volume is None


async def test_forced_rm_names_the_node_that_keeps_its_data(pyswarm, nodes):
    await pyswarm("stack", "rm", "shop")
    await nodes.set_state("w1", NodeState.DOWN)
    assert "Its data on w1 is not deleted" in (await pyswarm("volume", "rm", "--force", "shop_data")).stdout


async def test_backup_plan_without_its_target_is_refused(pyswarm, nodes):
    option = "src=other,dst=/other,volume-label=pyswarm.volume.backup=nas"
    create = ("service", "create", "--no-resolve-image", "--mount", option)
    planned = "labels: {pyswarm.volume.backup: nas}"

    async def attempts() -> list[Result]:
        return [
            await stack(pyswarm, "deploy", "-d", volume=planned),
            await pyswarm.run(*create, "--dry-run", "busybox"),
            await pyswarm.run(*create, "-d", "--name=other", "busybox"),
            await pyswarm.run("service", "update", "-d", "--mount-add", option.replace("other", "third"), "shop_db"),
        ]

    before = [service.spec for service in nodes.cluster.store.services()]
    for refused in (await stack(pyswarm, "plan", volume=planned), *await attempts()):
        assert refused.exit == 1
        assert "the backup target nas does not exist: run `pyswarm volume target create nas" in refused.stderr
    assert [service.spec for service in nodes.cluster.store.services()] == before
    await pyswarm("secret", "create", "keys", "-", stdin="RESTIC_PASSWORD=x\n")
    await pyswarm("volume", "target", "create", "nas", "/mnt/nas", "--secret", "keys")
    assert [result.exit for result in await attempts()] == [0, 0, 0, 0]


async def test_service_whose_backup_target_is_missing_already_can_be_changed(pyswarm, nodes):
    spec = using(mount("old", backup="nas"), name="old")
    await nodes.cluster.write(lambda tx: create_service(tx, "old", spec, START))
    await pyswarm("service", "update", "-d", "--env-add=A=1", "old")
    assert nodes.cluster.store.service("old").spec.task.container.env == ("A=1",)


async def test_forget_and_adopt_change_the_home(pyswarm, nodes):
    await nodes.report("w2", volumes=(LocalVolume("shop_data"),))
    await pyswarm("volume", "adopt", "shop_data", "--node", "w2")
    assert nodes.volume.node_id == nodes["w2"].id
    await nodes.set_state("w2", NodeState.DOWN)
    assert "Old data on w2 is set aside" in (await pyswarm("volume", "forget", "shop_data", "--node-is-off")).stdout
    assert nodes.volume.node_id == nodes["w1"].id


async def test_forget_changes_nothing_if_one_name_is_mistyped(pyswarm, nodes):
    before = nodes.volume.generation
    assert "shop_wla" in (await pyswarm.run("volume", "forget", "shop_data", "shop_wla")).stderr
    assert nodes.volume.generation == before


async def test_drain_says_that_the_volume_stays(pyswarm, nodes):
    drained = await pyswarm("node", "update", "--availability", "drain", "w1")
    assert drained.stdout == "w1\n"
    assert "volume shop_data stays on w1" in drained.stderr


async def test_drain_warns_if_a_task_starts_elsewhere_without_its_data(pyswarm, nodes):
    await pyswarm("update", "--volume-placement", "prefer")
    drained = await pyswarm("node", "update", "--availability", "drain", "w1")
    before, outage, after = drained.stderr.splitlines()
    assert before.endswith("tasks of shop_db start elsewhere WITHOUT it")
    assert outage == "WARNING: down for a moment, while the tasks on w1 move: shop_db"
    assert after.startswith("WARNING: volume shop_data started on w2 without its data")


async def test_drain_moves_the_volumes_on_request_and_only_this_time(pyswarm, nodes):
    drained = await nodes.run("node update --availability drain --move-volumes w1")
    assert (drained.exit, drained.lines[-2:-1]) == (0, ["shop_data: moved to w2"]), drained
    assert nodes["w1"].spec.labels == {MOVE_ON_DRAIN: "true"}
    await pyswarm("node", "update", "--availability", "active", "w1")
    assert nodes["w1"].spec.labels == {}


async def test_forced_node_rm_names_the_volumes_that_lose_their_node(pyswarm, nodes):
    removed = await pyswarm("node", "rm", "--force", "w1")
    before, after = removed.stderr.splitlines()
    assert before == "WARNING: node w1 has the data of these volumes: shop_data"
    assert after.startswith("WARNING: volume shop_data is on w1, which was removed")


async def test_nodes_show_their_version(pyswarm, nodes):
    assert "Pyswarm Version: 0.3.0" in (await pyswarm("node", "inspect", "--pretty", "w1")).lines
    assert "w1 0.3.0" in (await pyswarm("node", "ls", "--format", "{{.Hostname}} {{.PyswarmVersion}}")).lines


async def test_info_shows_the_placement(pyswarm, cluster):
    assert "Volume Placement: pin" in (await pyswarm("info")).lines
    await pyswarm("update", "--volume-placement", "prefer")
    assert "Volume Placement: prefer" in (await pyswarm("info")).lines


async def test_init_sets_the_placement(pyswarm, node):
    await pyswarm("init", "--volume-placement", "move")
    assert node.cluster.cluster.spec.volume_placement == "move"


async def test_task_on_a_node_that_is_down_does_not_count_as_running(pyswarm, nodes):
    await nodes.set_state("w1", NodeState.DOWN)
    waits = "shop_db.1 waits for its data: volume shop_data is on w1, which is down"
    explained = await pyswarm("stack", "explain", "shop")
    assert explained.lines[0].endswith("cannot be replaced, because the node with the data is down")
    assert "is on w1, which is down" in explained.lines[1]
    (task,) = nodes.cluster.store.tasks()
    for line in ("service explain shop_db", f"task explain {task.id}"):
        assert f"WARNING: {waits}" in (await pyswarm(*line.split())).stdout
    assert f"WARNING: {waits}" in (await pyswarm("service", "scale", "-d", "shop_db=1")).stderr
    deployed = await stack(pyswarm, "deploy", "--timeout", "1ms")
    assert deployed.exit == 1
    assert waits in deployed.stderr
    async with pyswarm.on_a_terminal("service", "update", "--force", "shop_db") as terminal:
        await terminal.shows("is on w1, which is down")
        await terminal.shows("pyswarm volume forget shop_data")


async def test_reason_for_waiting_is_given_once(pyswarm, nodes):
    await pyswarm("service", "create", "-d", "--name=web", "--replicas=2", "--mount=src=shop_data,dst=/d", "busybox")
    await pyswarm("node", "update", "--availability", "drain", "w1")
    scaled = await pyswarm("service", "scale", "-d", "web=2")
    assert "WARNING: web.1, web.2 wait for their data: volume shop_data is on w1, which is drained" in scaled.stderr
    for line in ("service explain web", "stack explain shop"):
        assert (await pyswarm(*line.split())).stdout.count("which is drained") == 1


async def test_no_command_claims_plain_success_after_a_start_without_the_data(pyswarm, nodes):
    await pyswarm("update", "--volume-placement", "prefer")
    await nodes.set_state("w1", NodeState.DOWN)
    results = [
        await stack(pyswarm, "deploy", "--detach=false"),
        await pyswarm("service", "update", "--env-add", "A=1", "shop_db"),
    ]
    for result in results:
        assert result.exit == 0
        assert "WARNING: volume shop_data started on w2 without its data" in result.stderr
        assert result.lines[-1].endswith("is up to date, but its volumes need attention")
        assert "converged" not in result.stdout
    explained = await pyswarm("stack", "explain", "shop")
    assert explained.lines[0] == "shop_db: its tasks run, but its volumes need attention"
    assert "The data is on w1" in explained.lines[1]


async def test_other_driver_options_cause_one_warning(pyswarm, nodes):
    options = "driver_opts: {type: tmpfs, device: tmpfs}"
    for verb in ("plan", "deploy"):
        result = await stack(pyswarm, verb, volume=options)
        assert result.stderr.count("exists on w1 with another driver or other driver_opts") == 1
        assert "WARNING: volume shop_data exists on w1" in result.stderr


async def test_plan_tells_where_the_volume_is_and_that_a_setting_restarts_no_task(pyswarm, nodes):
    labels, tasks = "labels: {pyswarm.volume.placement: move}", nodes.cluster.tasks
    plan = await stack(pyswarm, "plan", volume=labels)
    assert plan.lines[0] == "~ service shop_db: restarts no task"
    assert plan.lines[-1] == "volume shop_data is on w1 (placement move)"
    await stack(pyswarm, "deploy", volume=labels)
    assert nodes.volume.labels[PLACEMENT] == "move"
    assert nodes.cluster.tasks.keys() == tasks.keys()
    dry_run = await pyswarm("service", "create", "--dry-run", "--mount", "src=shop_data,dst=/d", "busybox")
    assert dry_run.lines[-1].startswith("volume shop_data is on w1")


async def test_template_in_a_name_gives_each_slot_a_volume(pyswarm, nodes):
    await stack(pyswarm, "deploy", "--leave-data=shop_data", volume='name: "data-{{.Task.Slot}}"')
    await pyswarm("service", "scale", "-d", "shop_db=2")
    assert (await pyswarm("volume", "ls", "-q", "--filter", "service=shop_db")).lines == ["data-1", "data-2"]


async def test_update_that_needs_an_engine_is_refused_while_the_volume_is_on_a_native_node(
    nodes: Nodes, cluster: MemoryCluster, pyswarm: PyswarmCli
):
    await make_native(cluster, [cluster.nodes[nodes.volume.node_id]])
    (before,) = cluster.store.services()
    refused = await pyswarm.run("service", "update", "--detach", "--log-driver=fluentd", "shop_db")
    assert "the log driver fluentd, but its volume shop_data is on w1" in refused.stderr
    file = (SHOP % "").replace("    volumes:", "    logging: {driver: fluentd}\n    volumes:")
    planned = await pyswarm.run("stack", "plan", "-c", "-", "shop", stdin=file)
    assert (planned.exit, "its volume shop_data is on w1" in planned.stderr) == (1, True)
    assert [service.spec for service in cluster.store.services()] == [before.spec]
    await pyswarm("service", "update", "--detach", "--log-driver=local", "shop_db")


async def test_backup_that_other_nodes_cannot_read_is_not_called_a_backup(pyswarm, nodes):
    await add_backups(pyswarm)
    assert "no scheduled backup counts yet" in (await pyswarm.run("status")).stdout
    await nodes.follow_orders(3)
    assert " Readable:\tby w2\n" in (await pyswarm("volume", "inspect", "--pretty", "shop_data")).stdout
    nodes.check_error = "there is no repository"
    done = await nodes.run("volume backup shop_data")
    assert done.exit == 1
    assert done.lines[-1].startswith("shop_data has a new snapshot, but it does not count as a backup.")
    listed, explained = await pyswarm("volume", "ls"), await pyswarm.run("service", "explain", "shop_db")
    for text in (done.stderr, listed.stderr, explained.stdout):
        assert "lies in /mnt/nas/shop_data on w1, and no other node has read it" in " ".join(text.split())
    assert re.search(r"\(only w1 can read it\) .* needs attention", listed.stdout)
    assert " Readable:\tonly by w1\n" in (await pyswarm("volume", "inspect", "--pretty", "shop_data")).stdout
    await pyswarm("team", "create", "shop", "--allow=backup:nas")
    assert "lies in the target nas, and" in (await pyswarm("volume", "ls")).stderr


@pytest.mark.parametrize("line", ["typo --target nas", "shop_data --as trial", "shop_data --from 4f2a81c9"])
async def test_failed_restore_leaves_no_new_volume_and_no_warning(pyswarm, nodes, line):
    await add_backups(pyswarm)
    await nodes.follow_orders(3)
    done = await nodes.run(f"volume restore {line}", error="wrong password")
    assert (done.exit, "wrong password" in done.stderr) == (1, True), done.stderr
    assert (await pyswarm("volume", "ls", "-q")).stdout == "shop_data\n"
    assert "Transfer" not in (await pyswarm("volume", "inspect", "shop_data")).stdout


async def test_failed_restore_that_nobody_waits_for_is_listed_until_it_is_cancelled(pyswarm, nodes):
    await add_backups(pyswarm)
    await pyswarm("volume", "restore", "-d", "typo", "--target", "nas")
    await nodes.follow_orders(error="wrong password")
    assert cells(await pyswarm("volume", "ls"))[-1][::7] == ["typo", "restore failed"]
    assert (await pyswarm("volume", "move", "typo", "--cancel")).stdout == "Cancelled. Nothing was restored.\n"
    assert (await pyswarm("volume", "ls", "-q")).stdout == "shop_data\n"


async def test_volumes_of_one_task_are_backed_up_and_restored_with_one_command(pyswarm, nodes):
    await pyswarm("service", "update", "--detach", "--mount-add", "source=wal,target=/wal", "shop_db")
    await add_backups(pyswarm)
    await pyswarm("volume", "update", "wal", "--backup", "nas every=2h", "--backup-mode", "stop")
    await nodes.follow_orders(3)
    assert "also use wal, which is backed up at other moments" in (await nodes.run("volume backup shop_data")).stderr

    await pyswarm("volume", "update", "wal", "--backup-mode", "pause")
    backup = await nodes.run("volume backup shop_data", pause=40_000_000)
    assert "Snapshot: 4f2a9c1e" in backup.lines
    assert "were paused for 0.04 s, shared with wal." in backup.stdout
    assert (
        "Last pause:\t0.04 s, shared with shop_data" in (await pyswarm("volume", "inspect", "--pretty", "wal")).stdout
    )
    both = await nodes.run("volume restore shop_data")
    assert "Restored shop_data and wal on w1" in both.stdout
    assert "without the present data of volume wal" in both.stderr
    assert "keeps its present data" not in both.stderr
    alone = await nodes.run("volume restore shop_data --alone")
    assert "Restored shop_data on w1" in alone.stdout
    assert "wal keeps its present data" in alone.stderr


async def test_one_command_adopts_the_copies_of_both_volumes(pyswarm, nodes):
    await pyswarm("service", "update", "--detach", "--mount-add", "source=wal,target=/wal", "shop_db")
    await nodes.follow_orders(3)
    copies = [VolumeCopy(name, copy, CopyKind.SET_ASIDE) for name in ("shop_data", "wal") for copy in ("1", "2")]
    await nodes.report("w1", copies=tuple(copies))
    both = await pyswarm("volume", "adopt", "--node", "w1", "--copy", "1", "shop_data")
    assert "wal was set aside with it" in both.stdout
    alone = await pyswarm("volume", "adopt", "--node", "w1", "--copy", "2", "--alone", "shop_data")
    assert "wal keeps its present data" in alone.stderr
    assert nodes.cluster.store.named(Volume, "wal").origin == "1"


async def test_one_command_restores_a_removed_volume_and_its_partner(pyswarm, nodes):
    await add_backups(pyswarm)
    both = await nodes.run("volume restore db --target nas --to w2", data_at=START, partner_snapshots={"wal": "abcd"})
    assert (both.exit, nodes.cluster.store.named(Volume, "wal").hostname) == (0, "w2")
    assert "Restored db and wal on w2" in both.stdout
    assert "WARNING" not in both.stderr


async def test_partner_that_joins_a_restore_is_named_while_the_data_is_fetched(pyswarm, nodes):
    await add_backups(pyswarm)
    async with pyswarm.on_a_terminal("volume", "restore", "db", "--target", "nas") as terminal:
        await terminal.shows("Restoring db on")
        await nodes.follow_orders(is_done=False, partner_snapshots={"wal": "abcd"})
        await terminal.shows("wal was backed up in the same pause, and is restored too")
        await nodes.follow_orders(3, data_at=START)
        assert await terminal.ended() == 0


async def test_failed_restore_of_removed_volumes_leaves_none_of_them(pyswarm, nodes):
    await add_backups(pyswarm)
    failed = await nodes.run("volume restore db --target nas --to w2", partner_snapshots={"wal": "abcd", "gone": ""})
    assert failed.exit == 1
    assert re.search("together with gone, which has no readable backup .* on nas.*--alone", failed.stderr)
    assert (await pyswarm("volume", "ls", "-q")).stdout == "shop_data\n"


async def test_former_partner_that_other_tasks_use_stays_and_gets_a_warning(pyswarm, nodes):
    await add_backups(pyswarm)
    restored = await nodes.run("volume restore db --target nas --to w2", partner_snapshots={"shop_data": "abcd"})
    assert "shop_data was backed up together with db, but is not restored" in restored.stderr
    assert (restored.exit, nodes.volume.transfer) == (0, None)


@pytest.mark.programs("restic")
async def test_backups_of_a_removed_volume_are_read_from_the_targets(pyswarm, nodes, tmp_path):
    await pyswarm("secret", "create", "keys", "-", stdin=CREDENTIALS.decode())
    for target in ("empty", "nas"):
        await pyswarm("volume", "target", "create", target, str(tmp_path / target), "--secret", "keys")
    (tmp_path / "data").mkdir()
    repository = Repository(new_repository(tmp_path / "nas/gone"), CREDENTIALS, tmp_path / "cache")
    snapshot = await repository.back_up(tmp_path / "data", "removed-1", START, MIB)

    listed = await pyswarm("volume", "backups", "gone")
    assert [row[0] for row in cells(listed)] == ["SNAPSHOT", snapshot]
    assert "pyswarm volume restore gone --target nas --from SNAPSHOT" in listed.stderr
    assert (await pyswarm("volume", "backups", "-q", "--target", "nas", "gone")).lines == [snapshot]
    typo = await pyswarm.run("volume", "backups", "typo")
    assert typo.exit == 1
    assert "volume typo not found. This manager finds no backups of it on empty, nas" in typo.stderr
    assert "not a valid volume name" in (await pyswarm.run("volume", "backups", "--target", "nas", "_cluster")).stderr

    damaged = await repository.back_up(tmp_path / "data", "removed-1", START + 1000, MIB)
    damage_snapshot(tmp_path / "nas/gone", damaged)
    listed = await pyswarm("volume", "backups", "-q", "gone")
    assert (listed.lines, f"snapshot {damaged} on nas is damaged" in listed.stderr) == ([snapshot], True)

    await pyswarm("secret", "create", "other", "-", stdin="RESTIC_PASSWORD=wrong")
    new_repository(tmp_path / "locked/gone")
    await pyswarm("volume", "target", "create", "locked", str(tmp_path / "locked"), "--secret", "other")
    partly = await pyswarm.run("volume", "backups", "-q", "gone")
    assert (partly.exit, partly.lines) == (1, [snapshot])
    assert "cannot read the backups on locked: cannot open the backup repository: the password" in partly.stderr


async def test_restore_without_a_snapshot_names_the_newest_of_a_removed_volume(pyswarm, nodes):
    await add_backups(pyswarm)
    await nodes.follow_orders(2)
    own, created = nodes.volume.newest_snapshot, nodes.volume.meta.created_at
    removed = [BackupSnapshot(f"bbbb000{age}", created - age * SECOND, tag="removed-1") for age in (2, 1)]
    later = BackupSnapshot("cccc0000", own.at + SECOND, tag="staging-1")
    await nodes.run("volume backup shop_data", snapshots=(*removed, own, later))
    assert "`pyswarm volume restore shop_data --from bbbb0001`" in (await nodes.run("volume restore shop_data")).stderr
    assert "bbbb0001" not in (await nodes.run(f"volume restore shop_data --from {own.id}")).stderr


async def test_snapshot_of_a_removed_volume_is_not_advised_after_a_restore(pyswarm, nodes):
    await add_backups(pyswarm)
    await nodes.follow_orders(2)
    removed = BackupSnapshot("bbbb0001", nodes.volume.meta.created_at - SECOND, tag="removed-1")
    snapshots = (removed, nodes.volume.newest_snapshot)
    await nodes.run("volume restore shop_data --from bbbb0001")
    await nodes.run("volume backup shop_data", snapshots=snapshots)
    assert removed in nodes.volume.snapshots
    assert "bbbb0001" not in (await nodes.run("volume restore shop_data")).stderr


async def test_restore_of_an_unknown_volume_says_how_to_find_its_backups(pyswarm, nodes):
    assert "`pyswarm volume backups gone`" in (await pyswarm.run("volume", "restore", "gone")).stderr


async def test_restore_warns_while_the_newest_backup_has_data_that_an_earlier_restore_has_replaced(pyswarm, nodes):
    await add_backups(pyswarm)
    await nodes.follow_orders(2)
    bad = nodes.volume.newest_snapshot
    good = BackupSnapshot("aaaa0000", bad.at - SECOND, tag=bad.tag)
    await nodes.run("volume backup shop_data", snapshots=(good, bad))
    first = await nodes.run("volume restore shop_data --from aaaa0000", snapshots=(good, bad))
    assert "from before the restore" not in first.stderr
    assert "is from before the restore" in (await nodes.run("volume restore shop_data")).stderr


async def test_restore_replaces_the_data_of_staging_and_leaves_production_alone(pyswarm, nodes, cluster):
    await add_backups(pyswarm)
    await nodes.run("volume backup shop_data")
    await pyswarm("stack", "deploy", "-c-", "-d", "--resolve-image=never", "staging", stdin=SHOP % "")
    await nodes.follow_orders()
    production, running = nodes.volume, {task.id for task in cluster.tasks.values() if task.service_name == "shop_db"}
    assert "add --replace" in (await pyswarm.run("volume", "restore", "shop_data", "--as=staging_data")).stderr
    assert "--replace needs --as" in (await pyswarm.run("volume", "restore", "shop_data", "--replace")).stderr

    for generation in (2, 3):
        restored = await nodes.run("volume restore shop_data --as staging_data --replace")
        assert "the tasks of staging_db restart with the restored data" in restored.stderr
        assert restored.lines[-2].startswith("Restored shop_data as staging_data on ")
        assert re.match("Old data on w. is set aside.* staging_data`", restored.lines[-1])
        assert "shop_db" not in restored.stdout + restored.stderr
        assert cluster.store.named(Volume, "staging_data").generation == generation
    assert (nodes.volume.generation, nodes.volume.transfer) == (production.generation, None)
    assert {task.id for task in cluster.tasks.values() if task.service_name == "shop_db"} == running
