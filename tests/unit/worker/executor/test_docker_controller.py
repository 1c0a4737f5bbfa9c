"""A controller whose engine refuses requests."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from core.ids import new_id
from core.model import ContainerStatus, Task, TaskState, TaskStatus
from worker.engine.calls import EngineError
from worker.executor.containers import Container, ContainerGone, StartError
from worker.executor.controller import ContainerController, Shared
from worker.executor.docker.containers import DockerContainers
from worker.executor.files import TaskFiles
from worker.executor.image_files import ImageFiles
from worker.executor.machine import next_step, succeeded
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.network import Attachment, NoNetworks
from worker.task_errors import ExitError, TemporaryError

LOOP = asyncio.SelectorEventLoop


@pytest.fixture
def files(tmp_path: Path) -> Iterator[TaskFiles]:
    task_files = TaskFiles(tmp_path, SecretsAndConfigs())
    yield task_files
    task_files.close()


def controller_of(container: Container, files: TaskFiles, **calls: AsyncMock) -> ContainerController:
    containers = DockerContainers(Mock(**calls), "c", "n")
    containers.find = AsyncMock(return_value=container)
    shared = Shared(
        image_files=ImageFiles(Mock(), Mock()),
        backend=Mock(containers=containers),
        pulls=Mock(),
        files=files,
        networks=NoNetworks(),
        slots=asyncio.Semaphore(1),
        node_id="n",
    )
    return ContainerController(shared, Task(id=new_id()))


class Pruning:
    """An engine that records its starts. The next ones raise `start_errors`."""

    def __init__(self, files: TaskFiles, state: TaskState = TaskState.ASSIGNED) -> None:
        self.starts: list[str] = []
        self.start_errors: list[Exception] = []
        details = {"State": {"Pid": 0}, "NetworkSettings": {"Networks": {}, "Ports": {}}}
        engine = AsyncMock(start=self._start)
        engine.api_version.return_value = (1, 46)
        engine.create.side_effect = [(f"c{number}", []) for number in (1, 2, 3)]
        engine.inspect.return_value = details
        self.containers = DockerContainers(engine, "c", "n")
        self.containers._connected.set()
        networks = Mock(attachments=AsyncMock(return_value=(Attachment("back", ("10.0.0.5",), "", "10.0.0.1"),)))
        backend = Mock(containers=self.containers)
        shared = Shared(backend, Mock(), files, networks, asyncio.Semaphore(1), "n", ImageFiles(Mock(), Mock()))
        self.task = Task(id=new_id(), status=TaskStatus(state=state))
        self.controller = ContainerController(shared, self.task)

    def prune(self) -> None:
        self.containers.forget(self.task.id)

    async def _start(self, container_id: str) -> None:
        if self.start_errors:
            raise self.start_errors.pop()
        self.starts.append(container_id)


def refusing(status: int, message: str) -> AsyncMock:
    return AsyncMock(side_effect=EngineError(status, message))


@pytest.mark.parametrize(
    ("refused", "message"), [("start", "starting container failed: no room"), ("inspect", "no room")]
)
async def test_error_mentions_the_start_only_if_the_start_failed(refused: str, message: str, files: TaskFiles) -> None:
    calls = {"start": AsyncMock(), "inspect": AsyncMock(), refused: refusing(500, "no room")}
    container = Container("c1")
    with pytest.raises(StartError if refused == "start" else EngineError) as caught:
        await controller_of(container, files, **calls).start()
    assert str(caught.value) == message
    assert container.started is (refused == "inspect")


@pytest.mark.parametrize(
    ("inspect", "status"),
    [
        (AsyncMock(return_value={"State": {"ExitCode": 127}}), ContainerStatus(container_id="c1", exit_code=127)),
        (refusing(404, "no such container"), None),
    ],
)
async def test_failed_start_reports_the_exit_code_if_the_container_still_exists(
    inspect: AsyncMock, status: ContainerStatus | None, files: TaskFiles
) -> None:
    controller = controller_of(Container("c1"), files, start=refusing(400, "no such file"), inspect=inspect)
    with pytest.raises(StartError, match="starting container failed: no such file"):
        await controller.start()
    assert controller.observed.container == status


async def test_status_names_a_restart_of_the_host(files: TaskFiles) -> None:
    reason = "its host lost power or was restarted"
    killed, stopped = (Container("c1", started=True, ended_with_host=True) for _ in range(2))
    killed.end(255)
    with pytest.raises(ExitError) as caught:
        await controller_of(killed, files).wait()
    assert str(caught.value) == f"task: non-zero exit (255): {reason}"
    stopped.end(0)
    controller = controller_of(stopped, files)
    await controller.wait()
    step = next_step(TaskState.RUNNING, TaskState.RUNNING, released=True)
    assert succeeded(TaskStatus(), step, controller.observed, now=1).err == reason
    starting = next_step(TaskState.STARTING, TaskState.RUNNING, released=True)
    # The status RUNNING with an error would mean that the health check had failed.
    assert not succeeded(TaskStatus(), starting, controller.observed, now=1).err


async def test_stop_by_the_engine_is_recorded_under_the_policy_swarm_without_an_error(files: TaskFiles) -> None:
    container = Container("c1", started=True, was_signalled=True)
    container.end(0)
    controller = controller_of(container, files)
    await controller.wait()
    assert controller.observed.container.was_interrupted
    assert not controller.observed.reason


async def test_may_run_is_true_until_the_container_has_stopped(files: TaskFiles) -> None:
    container = Container("c1", started=True)
    may_run = []

    async def stop(container_id: str) -> None:
        may_run.append(container.may_run)
        container.end(0)

    await controller_of(container, files, stop=stop).shutdown()
    assert may_run == [True]
    assert not container.may_run


async def test_container_that_was_pruned_before_its_start_is_created_again(files: TaskFiles) -> None:
    node = Pruning(files)
    await node.controller.prepare()
    node.prune()
    await node.controller.start()
    assert node.starts == ["c2"]


@pytest.mark.parametrize(
    "message",
    ["No such container: c1", "container is marked for removal and cannot be started", "network back not found"],
)
async def test_prune_during_the_start_is_temporary(files: TaskFiles, message: str) -> None:
    node = Pruning(files)
    await node.controller.prepare()
    node.start_errors.append(EngineError(404, message))
    with pytest.raises(TemporaryError, match="creating it again"):
        await node.controller.start()
    await node.controller.start()
    assert node.starts == ["c2"]


async def test_container_is_not_created_again_after_a_start_without_a_response(files: TaskFiles) -> None:
    node = Pruning(files)
    await node.controller.prepare()
    node.start_errors.append(TemporaryError("the engine does not answer"))
    with pytest.raises(TemporaryError):
        await node.controller.start()
    node.prune()
    with pytest.raises(ContainerGone):
        await node.controller.start()


async def test_container_that_an_earlier_daemon_may_have_started_is_not_created_again(files: TaskFiles) -> None:
    with pytest.raises(ContainerGone):
        await Pruning(files, TaskState.STARTING).controller.start()
