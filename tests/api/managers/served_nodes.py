"""Operates a node of `local_nodes` through its socket."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import aiohttp

from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.local_nodes import LocalNode
from tests.support.waiting import TIMEOUT


class ServedNode:
    def __init__(self, node: LocalNode, socket: Path, session: aiohttp.ClientSession) -> None:
        self.addr, self.folder = node.addr, node.folder
        self.pyswarm = PyswarmCli(socket)
        self._socket = socket
        self._session = session
        self._addresses = ("--listen-addr", node.addr, "--advertise-addr", node.addr)

    async def get(self, path: str) -> Any:
        async with self._session.get(f"http://node{path}", raise_for_status=True) as response:
            return await response.json()

    async def wait_for_tasks(self, condition: Callable[[list[Any]], bool]) -> None:
        """Wait until the statuses of all tasks meet the condition."""
        async with asyncio.timeout(TIMEOUT):
            while not condition([task["Status"] for task in await self.get("/tasks")]):  # noqa: ASYNC110, no event
                await asyncio.sleep(0.05)

    async def docker(self, *arguments: str) -> Result:
        return await DockerCli(self._socket, self._socket.parent)(*arguments)

    async def init(self, *settings: str) -> None:
        await self.pyswarm("init", "--no-encrypt-networks", *self._addresses, *settings)

    async def token(self, role: str) -> str:
        return (await self.get("/swarm"))["JoinTokens"][role.capitalize()]

    async def try_to_join(self, token: str, address: str) -> Result:
        return await self.pyswarm.run("join", *self._addresses, "--token", "-", address, stdin=token)

    async def join(self, manager: ServedNode, role: str) -> None:
        joined = await self.try_to_join(await manager.token(role), manager.addr)
        assert joined.exit == 0, joined.stderr
