"""Files of a task's secrets and configs, with a fake `mount`. tests/e2e/engine uses the real `mount`."""

import asyncio
import os
from pathlib import Path
from threading import Event

import pytest

from core.ids import new_id
from core.model import Config, ConfigReference, ContainerSpec, FileTarget, Task, TaskSpec
from worker.executor import files as module
from worker.executor import tmpfs
from worker.executor.files import TaskFiles
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.task_errors import TaskError

LOOP = asyncio.SelectorEventLoop


async def no_template(item, held) -> bytes:
    raise AssertionError


async def host_root() -> tuple[int, int]:
    return 0, 0


async def test_removal_waits_for_a_mount_in_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started, may_finish = Event(), Event()

    def mount(folder: Path, size: int, files: int) -> None:
        started.set()
        may_finish.wait()
        folder.mkdir(exist_ok=True)
        raise OSError("only root can mount")

    monkeypatch.setattr(tmpfs, "mount", mount)
    secrets_and_configs = SecretsAndConfigs()
    secrets_and_configs.replace([Config(id="c1")])
    container = ContainerSpec(configs=(ConfigReference("c1", "site"),))
    task = Task(id=new_id(), spec=TaskSpec(container=container))
    files = TaskFiles(tmp_path, secrets_and_configs)
    providing = asyncio.ensure_future(files.provide(task, no_template, host_root))
    await asyncio.to_thread(started.wait)
    removing = asyncio.ensure_future(files.remove(task.id))
    await asyncio.sleep(0)
    may_finish.set()
    with pytest.raises(TaskError, match="only root can mount"):
        await providing
    await removing
    assert os.listdir(tmp_path) == []
    files.close()


def test_repr_of_a_file_does_not_show_its_data() -> None:
    assert "hidden" not in repr(module._File(b"hidden", FileTarget("pw")))
