"""The dashboard in the gateway. A browser's key is its user's token.

Each token has its own socket to the daemon and its own copy of the state. So the dashboard checks no rights: the
daemon filters what it shows, and refuses changes.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from aiohttp import web

from core.errors import PermissionDenied, ResourceExhausted, Unauthenticated
from pyswarm.client.connection import ApiPath
from pyswarm.dashboard import terminal
from pyswarm.dashboard.access import is_own_page
from pyswarm.dashboard.app import POLICY, Site
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.follow import ME
from pyswarm.dashboard.sessions import Session

MOST_SESSIONS = 64
MOST_OF_USER = 8
MOST_USES = 16
"""The visible tabs, terminals and open requests of one session."""
IDLE_SECONDS = 30.0
"""A session without uses is released after this time. Its token stays valid."""
_TOKEN = re.compile(r"[\w-]{1,200}", re.ASCII)
_TERMINAL_POLICY = POLICY.format(scripts=" blob:", styles=" 'unsafe-inline'")
"""The page unpacks xterm.js itself, and xterm.js adds inline styles."""


class UserSocket(Protocol):
    @property
    def path(self) -> str:
        """A Unix socket whose connections are logged in as the user. After the token's end, they get status 401."""

    async def close(self) -> None: ...


Connect = Callable[[str, str], Awaitable[UserSocket]]
"""Takes a token and the browser's address. Raises Unauthenticated, Unavailable and ResourceExhausted."""


def add_dashboard(app: web.Application, connect: Connect) -> None:
    """Serve the dashboard at all paths that `app` does not serve itself."""
    site = Site(app, _UserSessions(connect), MOST_SESSIONS)
    site.add_call("/me", partial(_forward, "GET", ME))
    site.add_call("/logout", partial(_forward, "DELETE", ME))
    site.add_call("/invitation", partial(_forward, "POST", f"{ME}/invitations"))
    site.add_call("/exec", terminal.create)
    site.add_page("/terminal/{target}", "terminal.html", _TERMINAL_POLICY)
    app.router.add_get("/exec/stream", partial(site.tabs.serve, run=terminal.run))


async def _forward(method: str, path: str, session: Session, body: Mapping[str, object]) -> object:
    return await session.daemon.call(method, ApiPath[object](path), {} if method == "POST" else None)


@dataclass
class _Held:
    session: Session
    user: str
    uses: int = 0
    use_ended: asyncio.Event = field(default_factory=asyncio.Event)


class _UserSessions:
    def __init__(self, connect: Connect) -> None:
        self._connect = connect
        self._held: dict[str, _Held] = {}
        self._keeping: set[asyncio.Task[None]] = set()

    def check_origin(self, origin: str | None, host: str, required: bool) -> None:
        if not is_own_page(origin, host, required, scheme="https"):
            raise PermissionDenied("only the dashboard's own pages may send this request")

    @asynccontextmanager
    async def use(self, key: str, address: str) -> AsyncIterator[Session]:
        if not _TOKEN.fullmatch(key):
            raise Unauthenticated("log in first")
        while key not in self._held:
            await self._open(key, address)
        held = self._held[key]
        if held.uses >= MOST_USES:
            raise ResourceExhausted(f"this login has {MOST_USES} visible tabs and terminals already: close some")
        held.uses += 1
        try:
            await held.session.follower.read_login()  # a token that has ended must not get the copy of the state
            yield held.session
        finally:
            held.uses -= 1
            held.use_ended.set()

    def is_open(self, key: str, is_active: bool = False) -> bool:
        return key in self._held and not self._held[key].session.follower.is_refused

    async def close(self) -> None:
        for task in self._keeping:
            task.cancel()
        await asyncio.gather(*self._keeping, return_exceptions=True)

    async def _open(self, token: str, address: str) -> None:
        async with AsyncExitStack() as stack:
            socket = await self._connect(token, address)
            stack.push_async_callback(socket.close)
            session = Session(Daemon(socket.path), is_hosted=True)
            stack.push_async_callback(session.close)
            login = await session.follower.read_login()
            if token in self._held:  # another tab was faster
                return
            self._check_limits(login["User"])
            self._held[token] = _Held(session, login["User"])
            task = asyncio.create_task(self._keep(token, stack.pop_all()))
            self._keeping.add(task)
            task.add_done_callback(self._keeping.discard)

    def _check_limits(self, user: str) -> None:
        """Raise ResourceExhausted if the user cannot have another session."""
        own_sessions = sum(held.user == user for held in self._held.values())
        if own_sessions >= MOST_OF_USER:
            raise ResourceExhausted(f"{user} uses the dashboard in {MOST_OF_USER} browsers already: close one")
        if len(self._held) >= MOST_SESSIONS:
            raise ResourceExhausted(f"{MOST_SESSIONS} browsers use this dashboard already: try again later")

    async def _keep(self, token: str, resources: AsyncExitStack) -> None:
        """Release the session once it has no uses, and is idle or has ended."""
        held = self._held[token]
        is_recent = True
        async with resources:
            while held.uses or (is_recent and self.is_open(token)):
                held.use_ended.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout(IDLE_SECONDS):
                        await held.use_ended.wait()
                is_recent = held.use_ended.is_set()
            del self._held[token]
