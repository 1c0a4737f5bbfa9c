"""Tests that templates are expanded outside the main thread. A slow template must not block the agent."""

import asyncio
import threading
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from core.gotemplate import TemplateError
from core.ids import new_id
from core.model import Config, ConfigReference, ConfigSpec, ContainerSpec, NodeDescription, Task, TaskSpec
from worker.executor import templates as module
from worker.executor.controller import ContainerController, Shared
from worker.executor.files import TaskFiles
from worker.executor.image_files import ImageFiles
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.network import NoNetworks
from worker.task_errors import TaskError

LOOP = asyncio.SelectorEventLoop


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
        image_files=ImageFiles(Mock(), Mock()),
        backend=Mock(
            describe=AsyncMock(return_value=NodeDescription(hostname="vm1")),
            containers=Mock(find=AsyncMock(return_value=None)),
        ),
        pulls=Mock(),
        files=TaskFiles(tmp_path, secrets_and_configs),
        networks=NoNetworks(),
        slots=asyncio.Semaphore(1),
        node_id="n",
    )
    with pytest.raises(TaskError, match="invalid template: the hostname: unclosed action"):
        await ContainerController(shared, Task(id=new_id(), spec=TaskSpec(container=container))).prepare()
    assert [thread is threading.main_thread() for thread in threads] == [False]
    shared.files.close()
