"""The connection of a browser tab. The tab sends the address of its page, and gets the page's view whenever it changes.

Each tab has one WebSocket, because browsers open only six HTTP connections to a host. A hidden tab has none.
"""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace

from aiohttp import WSMsgType, web

from core.errors import PyswarmError, Unauthenticated
from core.logs import logger
from pyswarm.client.errors import NOT_FOUND, ApiError, reason_in
from pyswarm.common.http import as_json
from pyswarm.dashboard.sessions import Session, Sessions
from pyswarm.dashboard.views.pages import image_to_look_up, read_page, reads_for, usage_query, view_of
from pyswarm.dashboard.views.parts import Context, Page, View, views_in

MAX_TABS = 32
_KEY_SECONDS = 5.0
"""A tab must send its key within this time."""
_MIN_SECONDS = 0.25
"""The shortest time between two views."""
_CPU_SHARE = 0.1
"""The share of a core for making the views of all tabs. Views that take long to make are made less often."""
_MAX_SECONDS = 5.0
"""A view is made anew after this time even without a change, because findings also depend on the time."""
_RETRY_SECONDS = 2.0
_HEARTBEAT_SECONDS = 20.0
_MAX_MESSAGE = 4096
_REFUSED = '{"refused": true}'

log = logger("pyswarm.dashboard")


Run = Callable[[Session, web.WebSocketResponse, Mapping[str, object]], Awaitable[None]]
"""Serves a WebSocket whose first message had the key of the session."""


class Tabs:
    """Serves the WebSockets of all sessions."""

    def __init__(self, sessions: Sessions, most_sessions: int) -> None:
        self.sessions = sessions
        self._most_sessions = most_sessions
        self._open: set[web.WebSocketResponse] = set()

    @property
    def count(self) -> int:
        return len(self._open)

    async def serve(self, request: web.Request, run: Run | None = None) -> web.WebSocketResponse:
        """Check the key in the first message. Then call `run`, or else send views."""
        socket = web.WebSocketResponse(heartbeat=_HEARTBEAT_SECONDS, max_msg_size=_MAX_MESSAGE)
        await socket.prepare(request)
        self._open.add(socket)
        try:
            with suppress(ConnectionResetError):  # the user has closed the tab
                if self.count > MAX_TABS * self._most_sessions:
                    await socket.send_str('{"full": true}')
                else:
                    await self._serve(socket, request.remote or "", run or self._send_views)
                await socket.close()
        finally:
            self._open.discard(socket)
        return socket

    async def _serve(self, socket: web.WebSocketResponse, address: str, run: Run) -> None:
        first = await _read_first(socket)
        if socket.closed:
            return
        try:
            async with self.sessions.use(str(first.get("key", "")), address) as session:
                await run(session, socket, first)
        except Unauthenticated:
            await socket.send_str(_REFUSED)
        except PyswarmError as error:
            await socket.send_json({"error": reason_in(error)})

    async def _send_views(self, session: Session, socket: web.WebSocketResponse, first: Mapping[str, object]) -> None:
        async with session.follower.watching():
            await _Tab(self, session, socket, str(first["key"]), read_page(str(first.get("page", "/")))).run()

    async def close(self) -> None:
        for socket in set(self._open):
            await socket.close()


async def _read_first(socket: web.WebSocketResponse) -> dict[str, object]:
    """Return the first message, or an empty object if it is damaged or late."""
    with suppress(TimeoutError, ValueError, TypeError, RecursionError):
        # The timeout of `receive_str` would begin again with each ping.
        async with asyncio.timeout(_KEY_SECONDS):
            first = json.loads(await socket.receive_str())
        if isinstance(first, dict):
            return first
    return {}


class _Tab:
    def __init__(self, tabs: Tabs, session: Session, socket: web.WebSocketResponse, key: str, page: Page) -> None:
        self._tabs = tabs
        self._follower = session.follower
        self._is_read_only = session.is_read_only
        self._socket = socket
        self._key = key
        self._page = page
        self._turned = asyncio.Event()
        """Set when the user has opened another page."""
        self._meter = session.follower.new_meter()
        """Measures the tasks that the page shows."""
        self._image = ""
        """The image that was looked up in its registry when the page was opened."""
        self._log: View | None = None
        """The part of the view that shows a log, if any."""
        self._reading_log: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Send views until the browser closes the connection."""
        sending = asyncio.create_task(self._keep_sending())
        try:
            async for message in self._socket:
                if message.type is WSMsgType.TEXT:
                    self._receive(message.data)
        finally:
            sending.cancel()
            self._follow_log(None)
            self._meter.measure(None)
            await asyncio.gather(sending, return_exceptions=True)

    def _receive(self, text: str) -> None:
        with suppress(ValueError, TypeError, KeyError, RecursionError):
            self._page = read_page(str(json.loads(text)["page"]))
            self._tabs.sessions.is_open(self._key, is_active=True)
            self._turned.set()

    async def _keep_sending(self) -> None:
        """Send views until the session ends. After an unexpected error, close the connection, so that users notice."""
        try:
            await self._send_views()
            await self._socket.send_str(_REFUSED)
        except ConnectionResetError:
            return
        except Exception:
            log.exception("a page cannot be shown", page=self._page.link())
        await self._socket.close()

    async def _send_views(self) -> None:
        sent = b""
        while self._tabs.sessions.is_open(self._key):
            self._turned.clear()
            page, follower, version = self._page, self._follower, self._follower.version
            if follower.cluster.lost_at is None:
                follower.responses.request(reads_for(page, follower.cluster))
            self._look_up(image_to_look_up(page, follower.cluster))
            begin = time.thread_time()
            usage = replace(follower.usage, tasks=self._meter.usage.tasks)
            view = view_of(Context(page, follower.cluster, time.time(), usage, self._is_read_only))
            data = as_json(view)
            spent = time.thread_time() - begin
            if data != sent:
                await self._socket.send_str(f'{{"now":{time.time():.3f},"view":{data.decode()}}}')
                sent = data
            self._follow_log(next((part for part in views_in(view, "parts") if part["kind"] == "log"), None))
            self._meter.measure(usage_query(page, follower.cluster, view))
            await self._wait(version, max(_MIN_SECONDS, spent * self._tabs.count / _CPU_SHARE))

    def _look_up(self, image: str) -> None:
        """Look up the image in its registry, but only once while the page stays open."""
        if image and image != self._image:
            self._follower.registry.look_up(image)
        self._image = image

    async def _wait(self, version: int, least: float) -> None:
        """Wait until the view may have changed, but for at least `least` seconds.

        Return at once if the user opens another page.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(least):
                await self._turned.wait()
                return
        changed = asyncio.create_task(self._follower.wait(version, _MAX_SECONDS))
        turned = asyncio.create_task(self._turned.wait())
        try:
            await asyncio.wait((changed, turned), return_when=asyncio.FIRST_COMPLETED)
        finally:
            changed.cancel()
            turned.cancel()

    def _follow_log(self, part: View | None) -> None:
        """Send the lines of the log that the view shows. Without `part`, send no more lines."""
        if part == self._log:
            return
        self._log = part
        if self._reading_log is not None:
            self._reading_log.cancel()
        self._reading_log = None if part is None else asyncio.create_task(self._send_log(part))

    async def _send_log(self, part: View) -> None:
        """Send the log until its service or task is removed.

        After other errors, begin again. Show each error once.
        """
        shown = set[str]()
        with suppress(ConnectionResetError):
            while True:
                try:
                    await self._send_lines([], first=True)
                    async for lines in self._follower.read_log(str(part["path"]), is_framed=not part["terminal"]):
                        await self._send_lines(lines)
                    return
                except PyswarmError as error:
                    if error.message not in shown:
                        await self._send_lines([{"text": error.message, "error": True}])
                    if isinstance(error, ApiError) and error.status == NOT_FOUND:
                        return
                    shown.add(error.message)
                await asyncio.sleep(_RETRY_SECONDS)

    async def _send_lines(self, lines: list[View], first: bool = False) -> None:
        """Send lines of the log. `first` means that the log begins again with old lines."""
        await self._socket.send_str(as_json({"log": {"first": first, "lines": lines}}).decode())
