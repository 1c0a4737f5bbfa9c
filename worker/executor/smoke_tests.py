"""Reads the output of a smoke test that has failed. The managers store it, so it must have no secrets."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress

from core.errors import PyswarmError
from core.model import LogBlock, LogOptions, Task
from core.settings.smoke_tests import MAX_OUTPUT
from worker.executor.files import TaskFiles
from worker.masking import masked_output, without_secrets
from worker.task_errors import TemporaryError

_LINES = 20
_TIMEOUT = 3.0
"""In seconds. The revert waits for the report of the failure."""


async def last_output(task: Task, logs: Callable[[LogOptions], AsyncGenerator[LogBlock]], files: TaskFiles) -> str:
    """Return the task's last lines with its secrets and variables masked; empty if they cannot be read or masked."""
    with suppress(PyswarmError, TemporaryError, TimeoutError):
        async with asyncio.timeout(_TIMEOUT), aclosing(logs(LogOptions(tail=_LINES, omit_warnings=True))) as blocks:
            output = b"".join([text async for block in blocks for text in block.texts])
            if (secrets := await files.secrets_of(task)) is not None:
                return masked_output(without_secrets(output, secrets), task.spec).strip()[-MAX_OUTPUT:]
    return ""
