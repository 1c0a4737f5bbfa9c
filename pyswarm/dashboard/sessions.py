"""What a browser's key gives access to: a daemon's socket, and a copy of the state that this socket shows."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Protocol

from core.errors import PermissionDenied, Unauthenticated
from pyswarm.dashboard.access import Access, is_local, is_own_page
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.follow import Follower

_MOST_COMMANDS = 2


class Session:
    def __init__(self, daemon: Daemon, is_read_only: bool = False, is_hosted: bool = False) -> None:
        self.daemon = daemon
        self.follower = Follower(daemon, is_hosted)
        self.is_read_only = is_read_only
        self.commands = asyncio.Semaphore(_MOST_COMMANDS)
        """Limits the processes that the session's changes start."""

    async def close(self) -> None:
        await self.follower.stop()
        await self.daemon.close()


class Sessions(Protocol):
    """All that differs between `pyswarm dashboard` and the gateway's dashboard."""

    def check_origin(self, origin: str | None, host: str, required: bool) -> None:
        """Raise PermissionDenied for a request of another website. Without `required`, `origin` may be absent."""

    def use(self, key: str, address: str) -> AbstractAsyncContextManager[Session]:
        """Keep the key's session during the block. Raises Unauthenticated, ResourceExhausted and Daemon's errors."""

    def is_open(self, key: str, is_active: bool = False) -> bool:
        """Return whether the key's session goes on. `is_active` means that its user has just done something."""

    async def close(self) -> None: ...


class LocalSessions:
    """All keys share one session, which has the rights of the command. With `has_login`, these are a gateway user's."""

    def __init__(self, access: Access, session: Session, has_login: bool) -> None:
        self._access = access
        self._session = session
        self._has_login = has_login

    def check_origin(self, origin: str | None, host: str, required: bool) -> None:
        if not is_local(host) or not is_own_page(origin, host, required):
            raise PermissionDenied("open the dashboard on this machine, or through an SSH tunnel")

    @asynccontextmanager
    async def use(self, key: str, address: str) -> AsyncIterator[Session]:
        if not self.is_open(key, is_active=True):
            raise Unauthenticated("the session has ended: open a new address")
        if self._has_login:
            await self._session.follower.read_login()  # a token that has ended must not get the copy of the state
        yield self._session

    def is_open(self, key: str, is_active: bool = False) -> bool:
        if self._session.follower.is_refused:
            return False
        now = time.monotonic()
        if is_active:
            return self._access.admits(key, now)
        return self._access.is_open(key, now)

    async def close(self) -> None:
        await self._session.close()
