"""The engine's exec instances. Implements `worker.executor.execs.Execs`."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import contextmanager
from http import HTTPStatus

from core.docker.log_frames import STDERR, FrameParser
from core.model import Hook
from worker.engine.calls import Engine, EngineError
from worker.executor.execs import ExecState, UnknownExec

_RUNTIME_ERROR = b"OCI runtime"
"""The beginning of the error about a command that cannot be run. The engine sends it as standard output."""


class DockerExecs:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def create(self, container_id: str, command: Hook) -> str:
        options = {"User": command.user, "WorkingDir": command.dir, "Env": command.env}
        return await self._engine.create_exec(container_id, command.command, Privileged=command.privileged, **options)

    async def start(self, exec_id: str) -> AsyncGenerator[tuple[int, bytes]]:
        parser = FrameParser()
        with _known_exec():
            async with self._engine.start_exec(exec_id) as chunks:
                async for chunk in chunks:
                    for stream, data in parser.feed(chunk):
                        yield STDERR if data.startswith(_RUNTIME_ERROR) else stream, data

    async def state(self, exec_id: str) -> ExecState:
        with _known_exec():
            state = await self._engine.inspect_exec(exec_id)
        return ExecState(state["Running"], state["ExitCode"])


@contextmanager
def _known_exec() -> Iterator[None]:
    try:
        yield
    except EngineError as error:
        if error.status == HTTPStatus.NOT_FOUND and "exec instance" in str(error):
            raise UnknownExec(str(error)) from error
        raise
