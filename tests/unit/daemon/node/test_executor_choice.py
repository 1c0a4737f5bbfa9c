"""A node keeps its executor, and changes it only without tasks."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from core.model import Task, TaskState, TaskStatus
from pyswarm.daemon.node.executor_choice import select_executor, store_executor, stored_executor
from pyswarm.daemon.node.state import StateDir
from worker.database import SqliteDatabase


@pytest.fixture
def state(tmp_path: Path) -> Iterator[StateDir]:
    opened = StateDir(tmp_path / "state")
    yield opened
    opened.close()


async def put_task(state: StateDir, task_state: TaskState) -> None:
    database = SqliteDatabase(state.worker_database)
    database.put_task(Task(id="task"))
    database.put_status("task", TaskStatus(state=task_state))
    await database.close()


def test_choice_before_the_first_start_outlasts_a_leave(tmp_path: Path):
    folder = tmp_path / "state"
    assert stored_executor(folder) == "docker"
    store_executor(folder, "native")
    state = StateDir(folder)
    state.wipe()
    state.close()
    assert stored_executor(folder) == "native"


@pytest.mark.parametrize(("before", "after"), [("docker", "native"), ("native", "docker")])
async def test_change_is_refused_until_the_tasks_have_ended(state: StateDir, before: str, after: str):
    await select_executor(state, before)
    await put_task(state, TaskState.RUNNING)
    await select_executor(state, before)
    with pytest.raises(FailedPrecondition, match=f"1 unfinished task of the executor {before}.*drain"):
        await select_executor(state, after)
    assert stored_executor(state.path) == before
    await put_task(state, TaskState.SHUTDOWN)
    await select_executor(state, after)
    assert stored_executor(state.path) == after
