"""Tests that templates are expanded outside the main thread. A slow template must not block the agent."""

import asyncio
import threading
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from core.gotemplate import TemplateError
from core.ids import new_id
from core.model import Config, ConfigReference, ConfigSpec, ContainerSpec, Task, TaskSpec
from worker.executor.docker import templates as module
from worker.executor.docker.controller import DockerController, Shared
from worker.executor.docker.files import TaskFiles
from worker.network import NoNetworks
from worker.secrets_and_configs import SecretsAndConfigs
from worker.task_errors import TaskError

LOOP = asyncio.SelectorEventLoop
INFO = {"Name": "vm1", "Architecture": "x86_64", "OSType": "linux", "NCPU": 1, "MemTotal": 1, "ServerVersion": "28"}


@pytest.mark.parametrize(
    ("function", "container"),
    [
        ("expand", ContainerSpec(hostname="{{.Node.ID}}")),
        ("expand_payload", ContainerSpec(configs=(ConfigReference("c1", "site"),))),
    ],
)
async def test_templates_are_expanded_outside_the_main_thread(
    function: str, container: ContainerSpec, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads: list[threading.Thread] = []

    def fail(*arguments: Any) -> None:
        threads.append(threading.current_thread())
        raise TemplateError("the hostname: unclosed action")

    monkeypatch.setattr(module, function, fail)
    secrets_and_configs = SecretsAndConfigs()
    secrets_and_configs.replace([Config(id="c1", spec=ConfigSpec(data=b"{{", templating="golang"))])
    shared = Shared(
        engine=Mock(info=AsyncMock(return_value=INFO)),
        containers=Mock(find=AsyncMock(return_value=None)),
        images=Mock(),
        files=TaskFiles(tmp_path, secrets_and_configs),
        networks=NoNetworks(),
        slots=asyncio.Semaphore(1),
        cluster_id="c",
        node_id="n",
    )
    with pytest.raises(TaskError, match="invalid template: the hostname: unclosed action"):
        await DockerController(shared, Task(id=new_id(), spec=TaskSpec(container=container))).prepare()
    assert [thread is threading.main_thread() for thread in threads] == [False]
    shared.files.close()
