"""Tests the table of containers with sequences of events that a real engine rarely sends."""

import asyncio
import time
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import psutil
import pytest

from worker.engine.calls import EngineGone
from worker.executor.docker.table import COMPARE_PERIOD, ContainerTable
from worker.task_errors import TaskError, TemporaryError

LABELS = {"io.pyswarm.cluster": "cluster-1", "io.pyswarm.node": "node-1"}


class SimulatedEngine:
    """Sends the events that a test requests, and lists `containers`."""

    def __init__(self):
        self.containers = {}
        """Container id -> (task id, state, exit code)."""
        self.names = {}
        """Container id -> name, for containers that are not named after their tasks."""
        self.up = False
        self.status = "Up 1 second"
        self.failed_checks = 3
        self.started_at = datetime.now(UTC)
        self.before_list = lambda: None
        self.stopped = []
        self._events = asyncio.Queue()

    @asynccontextmanager
    async def events(self, labels, since):
        if not self.up:
            raise EngineGone("away")
        self._events = asyncio.Queue()
        yield self._stream()

    async def _stream(self):
        while (event := await self._events.get()) is not None:
            yield event

    async def list(self, labels):
        assert labels == LABELS
        found = [
            {
                "Id": key,
                "Names": [self.names.get(key, f"/web.1.{task}")],
                "Labels": LABELS | {"io.pyswarm.task": task},
                "State": state,
                "Status": self.status,
            }
            for key, (task, state, _) in self.containers.items()
        ]
        self.before_list()
        return found

    async def inspect(self, name):
        task, state, code = self.containers[name]
        labels = LABELS | {"io.pyswarm.task": task}
        started_at = f"{self.started_at:%Y-%m-%dT%H:%M:%S}.123456789Z"
        details = {"Status": state, "Running": state == "running", "ExitCode": code, "StartedAt": started_at}
        if self.status.endswith("(unhealthy)"):
            details["Health"] = {"Status": "unhealthy", "FailingStreak": self.failed_checks}
        return {"Id": name, "Config": {"Labels": labels}, "State": details}

    async def stop(self, container_id):
        self.stopped.append(container_id)

    def send_event(self, action, key, task="a", late=0.0, **attributes):
        """Send an event that is `late` seconds old."""
        actor = {"ID": key, "Attributes": {"io.pyswarm.task": task} | attributes}
        self._events.put_nowait({"Action": action, "Actor": actor, "timeNano": time.time_ns() - int(late * 10**9)})

    def disconnect(self):
        self.up = False
        self._events.put_nowait(None)


@pytest.fixture
async def engine():
    """An engine that does not answer until a test sets `up`."""
    return SimulatedEngine()


@pytest.fixture
async def containers(engine):
    table = ContainerTable(engine, "cluster-1", "node-1")
    following = asyncio.create_task(table.follow())
    yield table
    following.cancel()
    await asyncio.wait([following])


async def test_die_event_sets_the_exit_code(engine, containers):
    engine.up = True
    await containers.find("a")
    containers.add("a", "c1")
    engine.send_event("die", "c1", exitCode="3")
    assert await (await containers.find("a")).ended == 3


async def test_events_of_other_containers_are_ignored(engine, containers):
    engine.up = True
    await containers.find("a")
    containers.add("a", "c1")
    engine.send_event("die", "c0", exitCode="1")
    engine.send_event("destroy", "c0")
    engine.send_event("die", "c9", task="unknown", exitCode="1")
    await asyncio.sleep(1)
    assert not (await containers.find("a")).ended.done()


async def test_health_events_set_the_health(engine, containers):
    engine.up = True
    await containers.find("a")
    containers.add("a", "c1")
    container = await containers.find("a")
    engine.send_event("health_status: running", "c1")
    engine.send_event("health_status: healthy", "c1")
    await container.healthy
    assert not container.unhealthy.done()
    engine.send_event("health_status: unhealthy", "c1")
    await container.unhealthy
    assert not container.ended.done()


@pytest.mark.parametrize(
    ("status", "healthy", "unhealthy"),
    [
        ("Up 1 second", True, False),
        ("Up 1 second (healthy)", True, False),
        ("Up 1 second (health: starting)", False, False),
        ("Up 1 second (unhealthy)", False, True),
    ],
)
async def test_health_of_existing_containers_is_read_from_the_engines_list(
    engine, containers, status, healthy, unhealthy
):
    engine.containers = {"c1": ("a", "running", 0)}
    engine.status = status
    engine.up = True
    container = await containers.find("a")
    assert (container.healthy.done(), container.unhealthy.done()) == (healthy, unhealthy)


async def test_container_is_unhealthy_after_a_pause_only_if_enough_checks_fail(engine, containers):
    engine.containers = {"c1": ("a", "running", 0)}
    engine.status, engine.failed_checks = "Up 1 second (unhealthy)", 2
    engine.up = True
    container = await containers.find("a")
    assert not container.unhealthy.done()
    engine.failed_checks = 3  # the engine sends no event, because the status stays the same
    async with asyncio.timeout(2 * COMPARE_PERIOD):
        await container.unhealthy


async def test_removed_container_has_no_exit_code(engine, containers):
    engine.up = True
    await containers.find("a")
    containers.add("a", "c1")
    container = await containers.find("a")
    engine.send_event("destroy", "c1")
    assert await container.ended is None
    assert await containers.find("a") is None


async def test_existing_containers_are_added_at_the_start(engine, containers):
    engine.containers = {"c1": ("a", "running", 0), "c2": ("b", "exited", 7), "c3": ("c", "created", 0)}
    engine.up = True
    running, exited, created = [await containers.find(task) for task in "abc"]
    assert (running.started, running.ended.done()) == (True, False)
    assert (exited.started, await exited.ended) == (True, 7)
    assert (created.started, created.ended.done()) == (False, False)
    assert sorted(containers.known()) == ["a", "b", "c"]


async def test_changes_while_disconnected_are_found_after_the_reconnect(engine, containers):
    engine.containers = {"c1": ("a", "running", 0), "c2": ("b", "running", 0), "c3": ("c", "running", 0)}
    engine.up = True
    ends, vanishes, lives = [await containers.find(task) for task in "abc"]
    engine.disconnect()
    await asyncio.sleep(5)
    with pytest.raises(TemporaryError):
        containers.known()
    engine.containers = {"c1": ("a", "exited", 137), "c3": ("c", "running", 0)}
    engine.up = True
    assert await ends.ended == 137
    assert await vanishes.ended is None
    assert await containers.find("c") is lives
    assert not lives.ended.done()


@pytest.mark.parametrize(("seconds", "ended_with_host"), [(-60, True), (60, False)])
async def test_container_that_started_before_its_host_has_ended_with_the_host(
    engine, containers, seconds, ended_with_host
):
    host_started_at = datetime.fromtimestamp(psutil.Process(1).create_time(), UTC)
    engine.started_at = host_started_at + timedelta(seconds=seconds)
    engine.containers = {"c1": ("a", "exited", 255)}
    engine.up = True
    container = await containers.find("a")
    assert (await container.ended, container.ended_with_host) == (255, ended_with_host)


async def test_container_created_during_a_list_request_does_not_count_as_removed(engine, containers):
    engine.up = True
    await containers.find("a")
    engine.disconnect()
    await asyncio.sleep(1)
    engine.before_list = lambda: containers.add("a", "c1")
    engine.up = True
    container = await containers.find("a")
    assert container.id == "c1"
    assert not container.ended.done()


async def test_on_change_is_called_when_the_connection_is_lost_or_restored(engine, containers):
    calls = []
    containers.on_change = lambda: calls.append(engine.up)
    engine.up = True
    await containers.find("a")
    engine.disconnect()
    await asyncio.sleep(10)
    engine.up = True
    await containers.find("a")
    assert calls == [True, False, True]


async def test_adopting_a_container_of_another_task_is_an_error(engine, containers):
    engine.containers = {"web.1.a": ("a", "running", 0)}
    engine.up = True
    await containers.adopt("a", "web.1.a")
    assert (await containers.find("a")).started
    with pytest.raises(TaskError, match=r"another container has the name web\.1\.a"):
        await containers.adopt("b", "web.1.a")


async def test_end_of_a_container_is_detected_without_its_event(engine, containers):
    engine.containers = {"c1": ("a", "running", 0), "c2": ("b", "running", 0), "c3": ("c", "running", 0)}
    engine.up = True
    ends, vanishes, lives = [await containers.find(task) for task in "abc"]
    engine.containers = {"c1": ("a", "exited", 137), "c3": ("c", "running", 0)}
    async with asyncio.timeout(2 * COMPARE_PERIOD):
        assert await ends.ended == 137
        assert await vanishes.ended is None
    assert not lives.ended.done()


async def test_late_event_causes_a_comparison_with_the_list(engine, containers):
    engine.containers = {"c1": ("a", "running", 0), "c2": ("b", "running", 0)}
    engine.up = True
    ends = await containers.find("a")
    engine.containers = {"c1": ("a", "exited", 137), "c2": ("b", "running", 0)}
    engine.send_event("health_status: running", "c2", task="b", late=1.0)
    async with asyncio.timeout(COMPARE_PERIOD / 2):
        assert await ends.ended == 137


async def test_outdated_list_does_not_undo_a_start(engine, containers):
    engine.containers = {"c1": ("a", "created", 0)}
    engine.up = True
    container = await containers.find("a")
    container.started = True
    await asyncio.sleep(2 * COMPARE_PERIOD)
    assert container.started


async def test_restarted_container_of_an_ended_task_is_stopped(engine, containers):
    engine.containers = {"c1": ("a", "running", 0)}
    engine.up = True
    container = await containers.find("a")
    engine.send_event("start", "c1")
    await asyncio.sleep(1)
    assert engine.stopped == []
    engine.send_event("die", "c1", exitCode="0")
    engine.send_event("start", "c1")
    await container.ended
    await asyncio.sleep(1)
    assert engine.stopped == ["c1"]


async def test_restart_of_an_ended_container_is_detected_without_its_event(engine, containers):
    engine.containers = {"c1": ("a", "exited", 0)}
    engine.up = True
    await containers.find("a")
    engine.containers = {"c1": ("a", "running", 0)}
    await asyncio.sleep(1.5 * COMPARE_PERIOD)
    assert engine.stopped == ["c1"]


async def test_start_event_is_ignored_if_the_container_has_stopped_since(engine, containers):
    engine.containers = {"c1": ("a", "exited", 0)}
    engine.up = True
    await containers.find("a")
    engine.send_event("start", "c1", late=1.0)
    await asyncio.sleep(1)
    assert engine.stopped == []


async def test_containers_with_copied_labels_are_ignored(engine, containers):
    engine.containers = {"c2": ("a", "running", 0), "c1": ("a", "running", 0), "c3": ("b", "running", 0)}
    engine.names = {"c2": "/copy", "c3": "/other-copy"}
    engine.up = True
    assert (await containers.find("a")).id == "c1"
    assert containers.known() == ["a"]
