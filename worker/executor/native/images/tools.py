"""Runs podman and skopeo. Both read mirrors and certificates from /etc/containers, and /etc/docker/certs.d."""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager

from core.files import write_all
from core.memory_files import create_memory_file
from worker.executor.native.images.names import auth_file, is_on_loopback
from worker.programs import DIES_WITH_DAEMON, started
from worker.task_errors import TaskError

_GRACE_SECONDS = 5.0
_CHUNK = 1 << 20
_LONGEST_ERROR = 1000
_NOT_FOUND = 127
_MESSAGE = re.compile(r'^Error: (.*)|level=fatal msg="(.*)"', re.MULTILINE | re.DOTALL)
"""The error of podman or skopeo, after their warnings."""


def without_logins(program: str, *variables: str) -> list[str]:
    """Return the command for the program. Services must not use the logins and settings of root."""
    foreign = ("DOCKER_CONFIG", "XDG_CONFIG_HOME", "XDG_RUNTIME_DIR", "STORAGE_DRIVER", "STORAGE_OPTS")
    remote = ("CONTAINER_HOST", "CONTAINER_CONNECTION")
    home = "HOME=/proc"  # it has no settings, and none can be created there
    return ["env", *(f"--unset={name}" for name in (*foreign, *remote)), home, *variables, program]


@contextmanager
def registry_options(image: str, registry_auth: str) -> Iterator[list[str]]:
    """Yield the options for the image's registry. The credentials are in a file in memory, until the block ends."""
    with tool_errors(), open(create_memory_file("credentials"), "wb") as file:
        write_all(file.fileno(), auth_file(image, registry_auth))
        plain = ["--tls-verify=false"] if is_on_loopback(image) else []
        yield [f"--authfile=/proc/{os.getpid()}/fd/{file.fileno()}", *plain]


async def run(command: Sequence[str], *arguments: str) -> bytes:
    """Return the output of a command of `without_logins`. Raises TaskError, with the program's message."""
    async with output(command, *arguments) as chunks:
        return b"".join([chunk async for chunk in chunks])


@asynccontextmanager
async def output(command: Sequence[str], *arguments: str) -> AsyncIterator[AsyncIterator[bytes]]:
    """Yield the output, whose end raises the errors of `run`. The program ends with the block."""
    with tool_errors():
        async with started((*DIES_WITH_DAEMON, *command, *arguments), _GRACE_SECONDS) as program:
            errors = asyncio.create_task(program.stderr.read())

            async def chunks() -> AsyncIterator[bytes]:
                while chunk := await program.stdout.read(_CHUNK):
                    yield chunk
                text = (await errors).decode(errors="replace")
                if code := await program.wait():
                    raise TaskError(_reason(command[-1], code, text))

            try:
                yield chunks()
            finally:
                errors.cancel()


@contextmanager
def tool_errors() -> Iterator[None]:
    try:
        yield
    except TimeoutError:  # the caller's
        raise
    except OSError as error:
        raise TaskError(f"cannot use this node's store of images: {error}") from error


def _reason(program: str, code: int, errors: str) -> str:
    if code == _NOT_FOUND:
        return f"the native executor needs {program}: run `apt install {program}`"
    if found := _MESSAGE.search(errors):
        errors = found[1] or (found[2] or "").replace('\\"', '"').replace("\\n", " ")
    return " ".join(errors.split())[:_LONGEST_ERROR] or f"{program} has ended with the code {code}"
