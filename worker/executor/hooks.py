"""Runs the commands of `post_start` and `pre_stop` in a task's container.

A hook runs at most once, also across restarts of the daemon: the id of its exec instance is written to a file before
the instance is started, and the backend starts each instance only once.
"""

import asyncio
import json
from collections.abc import Collection, Iterable, Sequence
from contextlib import aclosing
from pathlib import Path

from core.files import make_private_folder
from core.model import Hook, Task, TaskSpec
from worker.executor.execs import Execs, UnknownExec
from worker.masking import masked_output, without_secrets
from worker.task_errors import TaskError

_SUCCEEDED = "succeeded"
"""Replaces the id in the file, because a backend forgets an exec instance some time after its end."""
_KILLED = 137
_CANNOT_RUN = 126
"""Newer engines also report this code if a command writes output after the client has closed the connection."""
_LOST = "ran while the daemon was stopped, and its result is lost"
_POLL_SECONDS = 0.1
_KEPT_BYTES = 1 << 16
_SHOWN_OUTPUT = 500


class HookError(TaskError):
    """A hook has failed, or its result is unknown. `was_interrupted` is true if the container may have ended."""

    def __init__(self, message: str, was_interrupted: bool = False) -> None:
        super().__init__(message)
        self.was_interrupted = was_interrupted


class Hooks:
    """`folder` gets one file for each task with hooks."""

    def __init__(self, execs: Execs, folder: Path) -> None:
        self._execs = execs
        self._folder = folder

    async def run(
        self, task: Task, container_id: str, stage: str, hooks: Sequence[Hook], secrets: Collection[Path]
    ) -> None:
        """Run those of the hooks that have not run yet, in their order, and wait for their ends.

        Raises HookError for the first that fails. The message has the end of the hook's output, without the spec's
        values and the content of the files `secrets`.
        """
        for number, hook in enumerate(hooks):
            name = f"the {stage} hook {number + 1}" if len(hooks) > 1 else f"the {stage} hook"
            try:
                code, output = await self._run_once(self._folder / task.id, f"{stage}.{number}", container_id, hook)
            except UnknownExec as error:
                raise HookError(f"{name} {_LOST}") from error
            except TaskError as error:
                raise HookError(f"{name} could not run: {error}", was_interrupted=True) from error
            except (OSError, ValueError) as error:
                raise HookError(f"{name} cannot be recorded in {self._folder}: {error}") from error
            if code == _CANNOT_RUN and output is None:
                raise HookError(f"{name} {_LOST}")
            if code:
                text = _shown(output or b"", task.spec, secrets)
                message = f"{name} ended with exit code {code}" + (f": {text}" if text else "")
                raise HookError(message, was_interrupted=code in (_KILLED, _CANNOT_RUN))

    def forget(self, task_id: str) -> None:
        if self._folder.is_dir():
            (self._folder / task_id).unlink(missing_ok=True)

    def sweep(self, keep: Collection[str]) -> None:
        """Remove the files of all tasks except `keep`."""
        for record in self._folder.glob("*"):
            if record.name not in keep:
                record.unlink()

    async def _run_once(self, record: Path, key: str, container_id: str, hook: Hook) -> tuple[int, bytes | None]:
        """Return the exit code, and the output if this call has started the hook."""
        known = _read(record)
        if known.get(key) == _SUCCEEDED:
            return 0, None
        if key not in known:
            known[key] = await self._execs.create(container_id, hook)
            _write(record, known)
        output = None
        while True:
            state = await self._execs.state(known[key])
            if state.is_running:
                await asyncio.sleep(_POLL_SECONDS)
            elif state.exit_code is None:
                output = await self._start(known[key])
            else:
                break
        if not state.exit_code:
            _write(record, known | {key: _SUCCEEDED})
        return state.exit_code, output

    async def _start(self, exec_id: str) -> bytes:
        output = b""
        async with aclosing(self._execs.start(exec_id)) as pieces:
            async for _, data in pieces:
                output = (output + data)[-_KEPT_BYTES:]
        return output


def _read(record: Path) -> dict[str, str]:
    return dict(json.loads(record.read_bytes())) if record.exists() else {}


def _write(record: Path, known: dict[str, str]) -> None:
    """Replace the file atomically. It needs no fsync, because a power failure also ends the container."""
    make_private_folder(record.parent)
    new = record.with_suffix(".new")
    new.write_text(json.dumps(known))
    new.replace(record)


def _shown(output: bytes, spec: TaskSpec, secrets: Iterable[Path]) -> str:
    """Return the end of `output` as one line. The managers store it, so replace the lines of secrets."""
    try:
        text = without_secrets(output, [secret.read_bytes() for secret in secrets])
    except OSError:
        return ""
    text = " ".join(masked_output(text, spec).split())
    return "".join(filter(str.isprintable, text[-_SHOWN_OUTPUT:]))
