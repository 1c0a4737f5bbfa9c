"""Each request costs a far laptop a round trip."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import yaml

from tests.support.commands.pyswarm_cli import PyswarmCli

FLAGS = ("--resolve-image=never", "--detach")


@asynccontextmanager
async def counting(daemon: Path, path: Path) -> AsyncIterator[list[bytes]]:
    """Forward the socket `path` to the daemon, and yield the paths of the requests."""
    requests = []

    async def copy(reader, writer) -> None:
        while data := await reader.read(1 << 16):
            requests.extend(re.findall(rb"^(?:GET|HEAD|POST) (\S+) HTTP/1.1", data))
            writer.write(data)
        writer.close()

    async def forward(reader, writer) -> None:
        responses, sender = await asyncio.open_unix_connection(daemon)
        await asyncio.gather(copy(reader, sender), copy(responses, writer))

    async with await asyncio.start_unix_server(forward, path):
        yield requests


@pytest.mark.parametrize("command", ["plan", "deploy"])
async def test_requests_for_an_unchanged_stack_do_not_grow_with_its_services(
    cluster, session, socket_path, tmp_path, command
):
    counts = []
    async with counting(socket_path, tmp_path / "far.sock") as requests:
        laptop = PyswarmCli(tmp_path / "far.sock")
        for count in (1, 6):
            file = tmp_path / "compose.yaml"
            file.write_text(yaml.safe_dump({"services": {f"s{number}": {"image": "web"} for number in range(count)}}))
            await laptop("stack", "deploy", "-c", str(file), *FLAGS, f"of{count}")
            requests.clear()
            await laptop("stack", command, "-c", str(file), *FLAGS, f"of{count}")
            assert requests.count(b"/_ping") == 1
            counts.append(len(requests))
    assert counts[0] == counts[1]
