"""Which tasks are the first to die for memory, and for how long."""

from dataclasses import replace

import pytest

from core.model import Availability, NodeSpec, Shortage, StatusCode, TaskState
from core.settings.ready import START_PERIOD
from core.settings.releases import Cause, State
from manager.diagnosis.kills import of_memory_kills
from manager.dispatcher.assignments import NodeAssignments
from manager.rules.tasks import is_live
from tests.support.memory.releases import migration
from tests.support.memory.site import Site, app
from worker.task_errors import ExitError


def unproved(site: Site) -> list[str]:
    return sorted(task.spec.container.image for task in site.store.tasks() if task.is_unproved and is_live(task))


def switched() -> Site:
    site = Site()
    site.change_node("node-1", spec=NodeSpec(availability=Availability.PAUSE))
    site.deploy(app("web", "web:1"))
    site.send(app("web", "web:2"))
    site.run(3)
    return site


def test_new_tasks_are_unproved_until_the_release_has_passed():
    site = switched()
    assert unproved(site) == ["web:2"]
    site.change_leader()
    assert site.finish(2).state == State.SUCCEEDED
    assert unproved(site) == []


def test_serving_tasks_of_a_superseded_release_outrank_the_next_ones():
    site = switched()
    site.send(app("web", "slow:9"))
    site.run(3)
    assert unproved(site) == ["slow:9"]


def test_new_tasks_of_a_service_update_are_unproved_until_it_is_complete():
    site = Site()
    site.deploy(app("web", "web:1", labels={START_PERIOD: "1m"}))
    service = site.named("web")
    task = replace(service.spec.task, container=replace(service.spec.task.container, image="web:2"))
    site.update(service.id, replace(service.spec, task=task))
    site.run(3)
    assert unproved(site) == ["web:2"]
    site.run(60)
    assert (site.running_images("web"), unproved(site)) == (["web:2"], [])


def test_databases_and_migrations_are_exempt():
    site = Site()
    site.deploy(app("db", "redis:1"))
    site.send(app("db", "redis:2"), migration("m:30", is_job=True), app("added", "added:1"), may_stop_first=("db",))
    site.run(8)
    assert site.running_images("db") == ["redis:2"]
    assert unproved(site) == ["added:1"]


def test_node_receives_the_mark_and_its_end():
    site = switched()
    task = next(task for task in site.store.tasks() if task.is_unproved)
    assignments = NodeAssignments(task.node_id)
    assignments.has_tasks = True

    def sent() -> list[bool]:
        assignments.touch(task.id)
        messages = assignments.next(site.store, lambda task: False, lambda task: True)
        return [item.is_unproved for message in messages for item in message.tasks.tasks if item.id == task.id]

    assert sent() == [True]
    site.finish(2)
    assert sent() == [False]


def kill(site: Site, image: str) -> None:
    task = next(task for task in site.store.tasks() if task.spec.container.image == image and is_live(task))
    error = str(ExitError(137, "its node ran out of memory (OOM)"))
    status = replace(task.status, timestamp=site.now, state=TaskState.FAILED, err=error, shortage=Shortage.MEMORY)
    site.report_status(task.node_id, task.id, replace(status, is_host_oom=True, code=StatusCode.OUT_OF_MEMORY))


def test_kill_of_a_new_task_fails_the_release_with_this_cause():
    site = switched()
    kill(site, "web:2")
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.OUT_OF_MEMORY)
    assert "`order: stop-first`" in release.cause.message
    (finding,) = of_memory_kills(site.store, site.named("web"), site.now)
    assert "stop-first" in finding.remedy
    site.deploy(app("web", "web:3"))
    assert not list(of_memory_kills(site.store, site.named("web"), site.now))


@pytest.mark.parametrize("new_task_fails", [False, True])
def test_killed_old_task_restarts_only_for_a_revert(new_task_fails: bool):
    site = switched()
    kill(site, "web:1")
    site.run(10)
    assert site.running_images("web") == ["web:2"]
    if new_task_fails:
        kill(site, "web:2")
    site.finish(2)
    assert site.running_images("web") == ["web:1" if new_task_fails else "web:2"]
