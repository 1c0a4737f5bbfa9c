"""What `stack deploy`, `releases`, `rollback` and `cancel` send and show under the policy `safe`."""

import asyncio
import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from core.errors import Unavailable
from core.model import Mount, Release, Secret, Service, TaskState, Volume, VolumeAction
from manager.transactions.secrets_and_configs import add_version
from pyswarm.cli.output.progress import Console
from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.rollback import roll_back_stack
from pyswarm.client.errors import ApiError
from tests.api.stacks.shop import Shop
from tests.support.commands.pyswarm_cli import COMMAND
from tests.support.memory.volume_agents import run_database
from tests.support.waiting import eventually

NO_NODE = {"deploy": {"placement": {"constraints": ["node.labels.disk==ssd"]}}}


async def test_deploy_names_only_what_changes_and_an_unchanged_stack_makes_no_release(shop: Shop):
    heading, plan, progress, end = (await shop.deploy(2)).stdout.splitlines()
    assert (heading, progress) == ("Release 2 of shop: 1 service changes, 1 is unchanged", "shop_web: converged")
    assert plan.startswith("shop_web: stop-first, because it names no port")
    assert end.startswith("Release 2 succeeded in ")
    assert (await shop.deploy(2)).stdout == "No changes.\n"
    assert (await shop.pyswarm("stack", "releases", "-q", "shop")).stdout == "2\n1\n"


async def test_removed_stack_says_that_it_cannot_be_rolled_back(shop: Shop):
    await shop.pyswarm("stack", "rm", "--detach=false", "shop")
    assert "The stack is removed" in (await shop.pyswarm("stack", "releases", "shop")).stderr
    assert "deploy it again" in (await shop.pyswarm.run("stack", "rollback", "shop", "1")).stderr


async def test_releases_show_the_commit_and_the_message(shop: Shop, tmp_path: Path):
    git = ("git", "-C", str(tmp_path), "-c", "user.name=ann", "-c", "user.email=ann@shop.test")
    for step in (("init",), ("add", "compose.yaml"), ("commit", "-m", "Start")):
        await asyncio.to_thread(subprocess.run, [*git, *step], check=True, capture_output=True)
    commit = (await asyncio.to_thread(subprocess.check_output, [*git, "rev-parse", "HEAD"], text=True))[:7]
    assert f"commit {commit}-dirty:" in (await shop.deploy(2, "-m", "Add\ncoupons \x1b[2J")).stdout
    await shop.pyswarm("service", "update", "--detach", "--env-add", "A=b", "shop_db")
    listed = await shop.pyswarm("stack", "releases", "--format", "{{.Release}} {{.State}} {{.Commit}}", "shop")
    assert listed.stdout == f"2 succeeded {commit}-dirty\n1 succeeded \n"
    assert listed.stderr == "Changed since release 2, without a release: shop_db\n"
    table = (await shop.pyswarm("stack", "releases", "shop")).stdout
    assert "Add coupons" in table
    assert "\x1b" not in table


async def test_failed_migration_is_shown_with_its_output_and_changes_no_other_service(shop: Shop):
    deploying = asyncio.create_task(shop.deploy(2, migrates=True))
    for _ in range(3):
        await shop.end_migration("task: non-zero exit (1)")
    failed = await deploying
    assert (failed.exit, shop.image()) == (1, "app:1")
    assert failed.stderr.startswith("Release 2 of shop did not come up:\nshop_migrate: task shop_migrate.1 on vm fail")
    assert failed.stderr.count("| column exists") == 1
    assert failed.stderr.endswith("Release 2 was reverted: release 1 serves\n")
    assert "WARNING: stack shop: release 2 was reverted: shop_migrate: task" in (await shop.pyswarm("explain")).stdout
    assert "~ service shop_migrate: must run" in (await shop.pyswarm.run("stack", "plan", *shop.command[2:])).stdout


async def test_log_of_a_crash_loop_has_the_output_once(shop: Shop):
    shop.write(2, migrates=True)
    command = (*COMMAND, "-H", shop.pyswarm.host, *shop.command)
    process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    await shop.end_migration("task: non-zero exit (1)")
    await shop.end_migration("task: non-zero exit (1)")
    progress = b""
    while b"warning: " not in progress:
        progress += await process.stdout.readuntil(b"\n")
    await shop.end_migration("task: non-zero exit (1)")
    rest, errors = await process.communicate()
    assert (b"column exists" in progress + rest, errors.count(b"| column exists")) == (False, 1)


async def test_plan_lists_a_migration_whose_data_was_replaced(shop: Shop):
    agents = await run_database(shop.cluster, Mount(source="data", target="/data"))
    shop.write(2, migrates=True, volumes=["data:/data:ro"])
    shop.file.write_text(json.dumps(json.loads(shop.file.read_text()) | {"volumes": {"data": {"external": True}}}))
    deploying = asyncio.create_task(shop.pyswarm(*shop.command))
    await shop.end_migration()
    await deploying
    plan = ("stack", "plan", *shop.command[2:])
    assert (await shop.pyswarm.run(*plan)).exit == 0
    await agents.command(VolumeAction.FORGET)
    planned = await shop.pyswarm.run(*plan)
    assert planned.exit == 2
    assert "~ service shop_migrate: must run again, because the data of data was replaced" in planned.stdout


async def test_backup_before_a_migration_is_planned_shown_and_offered_after_a_failure(shop: Shop):
    agents = await run_database(shop.cluster, Mount(source="data", target="/data"))
    await shop.pyswarm("volume", "update", "data", "--backup=nas", "--backup-on-migration=true")
    await agents.follow_orders(2)
    shop.write(2, migrates=True, volumes=["data:/data:ro"])
    shop.file.write_text(json.dumps(json.loads(shop.file.read_text()) | {"volumes": {"data": {"external": True}}}))
    plan = await shop.pyswarm.run("stack", "plan", *shop.command[2:])
    assert "note: volume data is backed up before the release" in plan.stderr

    async def start(*flags: str) -> asyncio.Task:
        deploying = asyncio.create_task(shop.pyswarm.run(*shop.command, *flags))
        await eventually("a backup runs", lambda: shop.cluster.store.named(Volume, "data").backup.run_id)
        return deploying

    deploying = await start("--rollback-on-failure=false")
    assert "after the backup of data" in (await shop.pyswarm.run("stack", "explain", "shop")).stderr
    await agents.follow_orders(2, error="the target is full")
    failed = await deploying
    assert "cannot back up volume data before the release: the target is full" in failed.stderr
    assert failed.stderr.endswith("Release 2 failed before it changed any service\n")

    deploying = await start()
    await agents.follow_orders(2)
    for _ in range(3):
        await shop.end_migration("task: non-zero exit (1)")
    failed = await deploying
    restore = "pyswarm volume restore data --target nas --from 4f2a9c1e"
    assert "volume data: backed up as snapshot 4f2a9c1e" in failed.stdout
    assert f"    {restore}\n" in failed.stderr
    assert restore in (await shop.pyswarm("stack", "releases", "shop")).stderr
    assert restore in (await shop.pyswarm.run("explain")).stdout
    assert "damaged the data already" not in failed.stderr
    notes = await shop.pyswarm("volume", "backups", "--format={{.Note}}", "data")
    assert notes.lines == ["before release 3"]

    await shop.end_migration("task: non-zero exit (1)")  # the retry would wait for this last attempt
    deploying = await start()
    of_damaged_data = replace(shop.cluster.store.named(Volume, "data").newest_snapshot, id="bad00000")
    await agents.follow_orders(2, snapshots=(of_damaged_data,))
    for _ in range(3):
        await shop.end_migration("task: non-zero exit (1)")
    retried = await deploying
    assert "Release 3 may have damaged the data already" in retried.stderr
    assert retried.stderr.index(restore) < retried.stderr.index("--from bad00000")
    for command in ("explain", "status"):
        text = " ".join((await shop.pyswarm.run(command)).stdout.split())
        assert restore in text
        assert "bad00000" not in text

    await agents.command(VolumeAction.RESTORE, snapshot="4f2a9c1e")
    await agents.follow_orders(3)
    assert "volume restore data --target" not in (await shop.pyswarm.run("explain")).stdout


async def test_interrupt_leaves_the_release_running_and_cancel_ends_it(shop: Shop):
    shop.write(2, migrates=True)
    async with shop.pyswarm.on_a_terminal(*shop.command) as terminal:
        await terminal.shows("shop_web: waits for shop_migrate")
        terminal.press(b"\x03")
        assert await terminal.ended() == 130
    assert "Release 2 continues in the cluster, which undoes it if it fails" in terminal.text
    for arguments in (("explain", "shop"), ("plan", *shop.command[2:])):
        assert "note: release 2 is still running" in (await shop.pyswarm.run("stack", *arguments)).stderr
    task = await shop.migration()
    cancelled = await shop.pyswarm("stack", "cancel", "shop")
    assert cancelled.stderr.startswith("WARNING: this stops shop_migrate while it runs.")
    assert "Release 2 was cancelled" in cancelled.stdout
    assert (shop.cluster.tasks[task.id].status.state, shop.image()) == (TaskState.SHUTDOWN, "app:1")
    assert "no release of shop is in progress" in (await shop.pyswarm.run("stack", "cancel", "shop")).stderr


@pytest.mark.parametrize("command", ["stack rm shop", "service rm shop_migrate"])
async def test_removal_of_a_running_migration_has_a_warning(shop: Shop, command: str):
    await shop.deploy(2, "--detach", migrates=True)
    await shop.migration()
    assert "WARNING: this stops shop_migrate while it runs" in (await shop.pyswarm(*command.split())).stderr


async def test_secret_that_is_taken_back_after_a_revert_restarts_no_task(shop: Shop):
    def write(password: str, **web: object) -> None:
        shop.write(1, secrets=["key"], **web)
        shop.file.write_text(json.dumps(json.loads(shop.file.read_text()) | {"secrets": {"key": {"file": "key"}}}))
        shop.file.with_name("key").write_text(password)

    write("old")
    await shop.pyswarm(*shop.command)
    write("new", **NO_NODE)
    assert "was reverted" in (await shop.pyswarm.run(*shop.command, "--timeout=1s")).stderr
    before = shop.cluster.store.service_by_name("shop_web").spec
    write("old")
    plan = await shop.pyswarm.run("stack", "plan", *shop.command[2:])
    assert plan.stdout == "~ secret shop_key: returns to data that is still in use\n"
    await shop.pyswarm(*shop.command)
    assert shop.cluster.store.service_by_name("shop_web").spec == before
    assert (await shop.pyswarm("stack", "plan", *shop.command[2:])).stdout == "No changes.\n"
    await shop.deploy(2)
    assert shop.cluster.store.named(Secret, "shop_key").spec.data == b"old"


async def test_superseded_deployment_exits_with_1(shop: Shop):
    shop.write(2, migrates=True)
    async with shop.pyswarm.on_a_terminal(*shop.command) as terminal:
        await terminal.shows("waits for shop_migrate")
        assert (await shop.deploy(3, "--detach")).exit == 0
        assert await terminal.ended() == 1
    assert "release 3 has superseded it" in terminal.text


async def test_timeout_reverts_unless_the_flag_forbids_it(shop: Shop):
    failed = await shop.deploy(2, "--timeout=1s", **NO_NODE)
    assert (failed.exit, shop.image(), "waits for a node" in failed.stderr) == (1, "app:1", True)
    failed = await shop.deploy(2, "--timeout=1s", "--rollback-on-failure=false", migrates=True)
    assert (failed.exit, "Release 3 continues" in failed.stderr) == (1, True)
    await shop.end_migration()
    assert shop.image() == "app:2"


async def test_history_does_not_call_a_revert_manually_requested(shop: Shop):
    await shop.deploy(2, "--timeout=1s", **NO_NODE)
    await shop.pyswarm("service", "update", "--detach", "--env-add", "A=1", "shop_web")
    await shop.pyswarm("service", "rollback", "--detach", "shop_web")
    history = await shop.pyswarm("service", "history", "--since", "1", "--format", "json", "shop_web")
    revert, manual = (
        item["Details"] for item in json.loads(history.stdout)["Events"] if item["Event"] == "rolled back"
    )
    assert ("manually" in revert, revert.endswith("by the cluster (revert of release 2)")) == (False, True)
    assert manual.startswith("manually requested rollback: ")


async def test_unchanged_deployment_fails_if_a_service_does_not_work(shop: Shop):
    await shop.pyswarm("node", "update", "--availability=drain", "vm")
    failed = await shop.deploy(1, "--timeout=1s")
    assert (failed.exit, failed.stdout.splitlines()[0], "shop_db: " in failed.stderr) == (1, "No changes.", True)


async def test_rollback_to_a_release_prints_no_value_and_runs_a_migration_only_on_request(shop: Shop, monkeypatch):
    for version in (2, 3):
        deploying = asyncio.create_task(shop.deploy(version, migrates=True))
        await shop.end_migration()
        assert (await deploying).exit == 0
    monkeypatch.chdir(shop.file.parent)
    shop.file.write_text(json.dumps({"name": "shop", **json.loads(shop.file.read_text())}))
    done = await shop.pyswarm("stack", "rollback", "2")
    assert "Release 4 of shop, rollback to release 2: " in done.stdout
    assert (shop.image(), shop.image("migrate")) == ("app:2", "app:3")
    assert "shop_migrate. --run-jobs includes them" in done.stderr
    assert ("PASSWORD" in done.stdout, "hidden" in done.stdout + done.stderr) == (True, False)
    await shop.pyswarm("stack", "rollback", "--detach", "--run-jobs", "shop", "2")
    assert shop.image("migrate") == "app:2"
    assert "has no release 9" in (await shop.pyswarm.run("stack", "rollback", "shop", "9")).stderr


async def test_rollback_happens_once_if_its_response_is_lost(shop: Shop, socket_path: Path):
    await shop.deploy(2)
    lost = []

    class LosesResponse(Client):
        def post(self, path, body=None, query=None, headers=None, **named):
            response = super().post(path, body, query, headers, **named)
            if path.endswith("/rollback") and not (query or lost):
                lost.append(path)
                raise ApiError(503, "the leader has changed")
            return response

    client, options = LosesResponse(f"unix://{socket_path}"), DeployOptions()
    await asyncio.to_thread(roll_back_stack, client, "shop", options, Console())
    assert (lost, shop.image()) == (["/pyswarm/stacks/shop/rollback"], "app:1")


async def test_deploy_waits_for_a_leader_before_it_sends_the_release(shop: Shop):
    shop.write(2)
    shop.cluster.error = Unavailable("the cluster has no leader")
    async with shop.pyswarm.on_a_terminal(*shop.command) as terminal:
        await terminal.shows("Waiting for the daemon")
        shop.cluster.error = None
        assert await terminal.ended() == 0
    assert shop.image() == "app:2"


async def release_with_migration(shop: Shop, version: int, error: str = "") -> None:
    deploying = asyncio.create_task(shop.deploy(version, migrates=True))
    for _ in range(3 if error else 1):
        await shop.end_migration(error)
    assert (await deploying).exit == bool(error)


async def test_run_gives_a_migration_the_version_that_serves(shop: Shop):
    created: list[object] = []
    shop.cluster.store.watch(lambda commit: created.extend(event.object for event in commit.events))

    async def image_of_run() -> str:
        created.clear()
        await shop.pyswarm("stack", "run", "shop_migrate", "true")
        jobs = (item for item in created if isinstance(item, Service) and "-run-" in item.spec.name)
        return next(jobs).spec.task.container.image

    await release_with_migration(shop, 2)
    await release_with_migration(shop, 3)
    assert await image_of_run() == "app:3"
    await shop.pyswarm("stack", "rollback", "shop")
    assert await image_of_run() == shop.image() == "app:2"
    await release_with_migration(shop, 5)
    await shop.pyswarm("stack", "rollback", "shop", "3")
    assert await image_of_run() == shop.image() == "app:3"
    await release_with_migration(shop, 7, error="task: non-zero exit (1)")
    assert await image_of_run() == shop.image() == "app:3"


async def test_run_refuses_a_migration_that_only_a_failed_release_has(shop: Shop):
    await release_with_migration(shop, 2, error="task: non-zero exit (1)")
    refused = await shop.pyswarm.run("stack", "run", "shop_migrate", "true")
    assert (refused.exit, "add --build" in refused.stderr) == (125, True)


async def test_run_of_an_earlier_version_gets_the_newest_external_secret(shop: Shop):
    async def deploy(version: int) -> None:
        shop.write(version, migrates=True)
        stack = json.loads(shop.file.read_text()) | {"secrets": {"key": {"external": True}}}
        stack["services"]["migrate"]["secrets"] = ["key"]
        shop.file.write_text(json.dumps(stack))
        await asyncio.gather(shop.pyswarm(*shop.command), shop.end_migration())

    await shop.pyswarm("secret", "create", "key", "-", stdin="leaked")
    await deploy(2)
    await deploy(3)
    await shop.pyswarm("stack", "rollback", "shop")
    await shop.cluster.write(lambda tx: add_version(tx, Secret, "key", b"new", "newest", keep_services=True))
    created: list[object] = []
    shop.cluster.store.watch(lambda commit: created.extend(event.object for event in commit.events))
    await shop.pyswarm("stack", "run", "shop_migrate", "true")
    job = next(item for item in created if isinstance(item, Service) and "-run-" in item.spec.name)
    assert (job.spec.task.container.image, job.spec.task.container.secrets[0].secret_id) == ("app:2", "newest")


async def test_error_after_the_watch_is_not_preceded_by_a_success(shop: Shop):
    services = {"once": {"image": "app:1", "restart": "no", "deploy": {"replicas": 2}}}
    shop.file.write_text(json.dumps({"services": services}))
    await shop.pyswarm(*shop.command)
    task, _ = (task for task in shop.cluster.store.tasks() if task.service_name == "shop_once")
    status = replace(task.status, state=TaskState.FAILED, err="task: non-zero exit (1)")
    shop.file.write_text(json.dumps({"services": services | {"web": {"image": "app:2"}}}))
    has_begun = asyncio.Event()

    def note_release(commit) -> None:
        if any(isinstance(event.object, Release) and event.object.number == 3 for event in commit.events):
            has_begun.set()

    shop.cluster.store.watch(note_release)
    deploying = asyncio.create_task(shop.pyswarm.run(*shop.command))
    await has_begun.wait()  # the release would start a replica that has crashed before
    await shop.cluster.write(lambda tx: tx.change(tx.task(task.id), status=status))
    failed = await deploying
    assert (failed.exit, "succeeded" in failed.stdout) == (1, False)
    assert "shop did not come up:\nshop_once: " in failed.stderr
    assert failed.stderr.endswith("Release 3 has passed its watch, so its changes stay\n")
