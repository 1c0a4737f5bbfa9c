"""Commands whose connection breaks or stalls. A relay stands between them and the daemon's socket."""

import asyncio
from contextlib import closing

import pytest

from core import errors
from core.model import LogBlock, LogLine
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.cutting_relay import CuttingRelay
from tests.support.waiting import eventually

FILE = "services: {web: {image: app, deploy: {placement: {constraints: [node.hostname==none]}}}}"
CREATE = ("service", "create", "--detach", "--no-resolve-image", "--name", "web")


@pytest.fixture
def relay(cluster, session, socket_path, tmp_path):
    with closing(CuttingRelay(str(tmp_path / "relay"), str(socket_path))) as made:
        yield made


@pytest.fixture
def relayed(relay, tmp_path) -> PyswarmCli:
    return PyswarmCli(tmp_path / "relay")


@pytest.fixture
def deploy(tmp_path) -> tuple[str, ...]:
    (tmp_path / "shop.yml").write_text(FILE)
    return ("stack", "deploy", "--resolve-image=never", "-c", str(tmp_path / "shop.yml"), "shop")


async def test_service_is_created_once(cluster, relay, relayed):
    relay.lose_response_to(b"/services/create")
    created = await relayed(*CREATE, "app")
    (service,) = cluster.store.services()
    assert (created.stdout.strip(), relay.has_seen_marker) == (service.id, True)


async def test_job_is_run_again_once(cluster, relay, relayed):
    await relayed(*CREATE, "--mode", "replicated-job", "app")
    relay.lose_response_to(b"/update")
    await relayed("service", "update", "--detach", "--force", "--env-add", "A=1", "web")
    (service,) = cluster.store.services()
    assert (service.spec_version, relay.has_seen_marker) == (2, True)


async def test_rollback_does_not_undo_itself(cluster, relay, relayed):
    await relayed(*CREATE, "app")
    await relayed("service", "update", "--detach", "--env-add", "A=1", "web")
    relay.lose_response_to(b"/update")
    await relayed("service", "rollback", "--detach", "web")
    (service,) = cluster.store.services()
    assert (service.spec.task.container.env, relay.has_seen_marker) == ((), True)


async def test_update_says_that_its_outcome_is_unknown_if_another_has_followed(cluster, pyswarm, relay, relayed):
    await relayed(*CREATE, "app")
    loop = asyncio.get_running_loop()
    other = ("service", "update", "--detach", "--env-add", "A=2", "web")
    relay.on_loss = lambda: asyncio.run_coroutine_threadsafe(pyswarm(*other), loop).result()
    relay.lose_response_to(b"/update")
    failed = await relayed.run("service", "update", "--detach", "--env-add", "A=1", "web")
    assert failed.exit == 1
    assert "may have been made: check `pyswarm service history web`" in failed.stderr
    (service,) = cluster.store.services()
    assert service.spec.task.container.env == ("A=2",)


async def test_change_without_a_guard_is_not_repeated(cluster, relay, relayed):
    await relayed(*CREATE, "app")
    relay.lose_response_to(b"/rebalance")
    failed = await relayed.run("service", "rebalance", "--detach", "web")
    assert failed.exit == 1
    assert errors.MAY_BE_MADE in failed.stderr


async def test_stack_is_removed_without_an_error(cluster, deploy, relay, relayed):
    await relayed(*deploy, "--detach")
    relay.lose_response_to(b"DELETE /v1.44/services/")
    await relayed("stack", "rm", "shop")
    assert (list(cluster.store.services()), relay.has_seen_marker) == ([], True)


@pytest.mark.slow
async def test_update_waits_for_a_quorum_but_a_list_does_not(cluster, pyswarm):
    await pyswarm(*CREATE, "app")
    cluster.error = errors.NoQuorum(1, 2)
    assert (await pyswarm.run("service", "ls")).exit == 1
    async with pyswarm.on_a_terminal("service", "update", "--detach", "--env-add", "A=1", "web") as terminal:
        await terminal.shows("Waiting for the daemon: the cluster has lost its quorum")
        cluster.error = None
        assert await terminal.ended() == 0


@pytest.mark.slow
@pytest.mark.parametrize("is_sent", [False, True], ids=["before", "waiting"])
async def test_timeout_holds_while_the_daemon_is_silent(cluster, deploy, relay, relayed, is_sent):
    if not is_sent:
        relay.stall()
    async with relayed.on_a_terminal(*deploy, "--timeout=3s") as terminal:
        if is_sent:
            await terminal.shows("0 out of 1")
            relay.stall()
        assert await terminal.ended() == 1
    assert "timed out after 3s: the daemon at" in terminal.text
    assert ("The release continues in the cluster" in terminal.text) == is_sent


@pytest.mark.slow
@pytest.mark.parametrize("command", [("service", "logs", "shop_web"), ("stack", "logs", "shop")])
async def test_followed_log_continues_with_each_line_once(cluster, deploy, pyswarm, command):
    await pyswarm(*deploy, "--detach")
    await eventually("the task exists", lambda: cluster.tasks)
    task = next(iter(cluster.tasks.values()))
    lines = [LogLine(task.service_id, "", task.id, time, False, b"line %d\n" % time) for time in range(1, 5)]
    ends = [2, 0, 4]

    async def logs(services, tasks, options):
        yield LogBlock.of(lines[: ends.pop(0)])
        if ends:
            raise errors.Unavailable("this manager is not the leader; try again")

    cluster.logs = logs
    followed = await pyswarm(*command, "--follow", "--raw")
    assert followed.stdout == "line 1\nline 2\nline 3\nline 4\n"
    assert followed.stderr == "Reconnecting: Error grabbing logs: this manager is not the leader; try again\n"
