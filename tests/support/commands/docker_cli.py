"""Run the real docker command against the socket of a test."""

import asyncio
import os
import shutil
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Result:
    exit: int
    stdout: str
    stderr: str

    @property
    def lines(self) -> list[str]:
        """The lines of standard output, with single spaces, because the width of columns varies."""
        return [" ".join(line.split()) for line in self.stdout.splitlines()]


class DockerCli:
    def __init__(self, socket: Path, config: Path) -> None:
        self.command = shutil.which("docker")
        assert self.command, "the docker command is needed for these tests"
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(config),
            "DOCKER_CONFIG": str(config),
            "DOCKER_HOST": f"unix://{socket}",
        }

    async def start(self, *arguments: str) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            self.command,
            *arguments,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            env=self.environment,
        )

    async def run(self, *arguments: str, stdin: str = "") -> Result:
        process = await self.start(*arguments)
        stdout, stderr = await process.communicate(stdin.encode())
        assert process.returncode is not None
        return Result(process.returncode, stdout.decode(), stderr.decode())

    async def __call__(self, *arguments: str, stdin: str = "") -> Result:
        """Run a command, and fail the test if the command fails."""
        result = await self.run(*arguments, stdin=stdin)
        assert result.exit == 0, f"docker {' '.join(arguments)}: {result.stderr or result.stdout}"
        return result
