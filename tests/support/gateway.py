"""The real gateway for a FakeNode with a MemoryCluster, on loopback and in the test's process."""

import asyncio
import json
import socket
import ssl
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

import aiohttp

from core.ids import new_id
from core.model import Certificate, Gateway, GatewaySpec, Team, TeamSpec, Token, TokenChange, User, UserSpec
from core.model.certificates import ROOT
from manager.routing.certificates.internal import issue_leaf, issue_root
from manager.routing.certificates.keeper import ROOT_SPEC
from manager.routing.certificates.pem import with_chain
from manager.teams.users import TOKEN_LIFETIME
from pyswarm.client.gateway.dialer import Dialer
from pyswarm.client.gateway.tunnel import GatewayTunnel
from pyswarm.common.gateway import INTERNAL_NAME, Link
from pyswarm.daemon.access.app import make_users_app
from pyswarm.daemon.access.logins import SESSIONS
from pyswarm.daemon.api.handlers.gateway import link_of
from pyswarm.daemon.api.handlers.tokens import new_token
from pyswarm.daemon.http.server import Server as SocketServer
from pyswarm.gateway.server import Server, Settings
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster

HOST = "ops.test"


@dataclass
class RunningGateway:
    cluster: MemoryCluster
    link: Link
    """Without a secret. Its address is 127.0.0.1; a browser must map HOST to it."""
    root: str
    socket_path: Path
    _stack: AsyncExitStack

    @property
    def tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cadata=self.root)

    async def add_team(self, name: str, **fields) -> None:
        spec = TeamSpec(name, **{"stacks": (name,), **fields})
        await self.cluster.control.create_object(Team(spec=spec), new_id().encode())

    async def add_user(self, name: str, *grants: str, is_invitation: bool = False) -> Link:
        """Return a link with the new user's token or invitation."""
        user = User(spec=UserSpec(name, grants=grants))
        user_id = await self.cluster.control.create_object(user, new_id().encode())
        secret, token = new_token(Token(expires_at=time.time_ns() + TOKEN_LIFETIME, is_invitation=is_invitation))
        await self.cluster.control.change_tokens(TokenChange(user_id, token))
        return replace(self.link, secret=secret)

    async def session(self, link: Link) -> aiohttp.ClientSession:
        """Return a client of the API with the link's token, through the client's tunnel."""
        tunnel = GatewayTunnel(Dialer(link))
        self._stack.push_async_callback(asyncio.to_thread, tunnel.close)
        connector = aiohttp.UnixConnector(await asyncio.to_thread(tunnel.open))
        return await self._stack.enter_async_context(aiohttp.ClientSession("http://daemon", connector=connector))


async def add_root(cluster: MemoryCluster, now: int) -> Certificate:
    """Store the root certificate that a gateway needs. A cluster in memory issues none."""
    issued = issue_root("test", b"", now)
    root = with_chain(Certificate(new_id(), spec=ROOT_SPEC, is_used=True), issued.chain, issued.key)
    assert cluster.store.named(Certificate, ROOT) is None
    await cluster.write(lambda tx: tx.create(root))
    return root


@asynccontextmanager
async def gateway_for(node: FakeNode, **settings) -> AsyncIterator[RunningGateway]:
    """Enable and run the gateway. `settings` are further fields of GatewaySpec."""
    cluster, now = node.cluster, time.time_ns()
    root = await add_root(cluster, now)
    manager = cluster.nodes[node.local.node_id]
    await cluster.write(lambda tx: tx.change(manager, status=replace(manager.status, addr="127.0.0.1")))
    async with AsyncExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        spec = GatewaySpec(HOST, listener.getsockname()[1], **settings)
        await cluster.control.create_object(Gateway(spec=spec), new_id().encode())
        path, app = Path(stack.enter_context(TemporaryDirectory()), "socket"), make_users_app(node)
        daemon = SocketServer(app, path)
        await daemon.start()
        stack.push_async_callback(daemon.stop)
        stack.callback(asyncio.create_task(app[SESSIONS].watch()).cancel)
        server, leaves = Server(str(path)), [issue_leaf(name, root, now) for name in (INTERNAL_NAME, HOST)]
        server.configure(Settings(HOST, root.chain.decode(), *((leaf.key + leaf.chain).decode() for leaf in leaves)))
        await stack.enter_async_context(server.serving(listener))
        yield RunningGateway(cluster, link_of(cluster.store), root.chain.decode(), path, stack)


def audit_lines(node, *keys: str) -> list[tuple]:
    """Return the values of `keys` in each line, or else the user, action, object and result."""
    found = [json.loads(line) for file in node.audit_folder.glob("*") for line in file.read_text().splitlines()]
    keys = keys or ("User", "Action", "Object", "Result")
    return [tuple(line[key] for key in keys) for line in sorted(found, key=lambda line: line["Time"])]
