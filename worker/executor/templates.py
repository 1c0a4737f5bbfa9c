"""Expands a task's templates with the node's description, in a thread, because this may take long."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from core.gotemplate import TemplateError
from core.model import NodeDescription, SecretOrConfig, SecretOrConfigKey, Task
from core.settings.task_template import expand, has_templates
from worker.executor.payload import expand_payload
from worker.task_errors import TaskError


class Templates:
    """The templates of one task. Both methods raise TaskError if a template is invalid."""

    def __init__(self, describe: Callable[[], Awaitable[NodeDescription]], task: Task) -> None:
        self._describe = describe
        self._task = task
        self._expanded: Task | None = None

    async def task(self) -> Task:
        if not has_templates(self._task.spec.container):
            return self._task
        if self._expanded is None:
            try:
                self._expanded = await asyncio.to_thread(expand, self._task, await self._describe())
            except TemplateError as error:
                raise TaskError(f"invalid template: {error.reason}") from error
        return self._expanded

    async def payload(
        self, item: SecretOrConfig, secrets_and_configs: Mapping[SecretOrConfigKey, SecretOrConfig]
    ) -> bytes:
        """Return the data of a secret or config with its template expanded."""
        task, node = await self.task(), await self._describe()
        try:
            return await asyncio.to_thread(expand_payload, item, task, node, secrets_and_configs)
        except TemplateError as error:
            raise TaskError(f"invalid template: {error.reason}") from error
