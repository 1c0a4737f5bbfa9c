"""The node as a user sees it who is no admin. Each class has a part of an interface, and refuses the rest."""

from collections.abc import AsyncIterable, AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from time import monotonic
from typing import Any, NoReturn

from core.errors import NotFound, PermissionDenied, ResourceExhausted
from core.ids import new_id
from core.model import Image, Task
from core.settings.teams import Access
from core.transport.streams import Stream
from manager.control.for_teams import AdminsOnly, TeamControl
from manager.state.store import View
from manager.teams.policy import violations_of_task
from manager.teams.visible import HIDDEN
from proto.streams_pb2 import StreamFrame, StreamRequest
from pyswarm.daemon.http.caller import Caller
from pyswarm.daemon.node_api import LocalNode, NodeApi
from worker.engine_calls.local_engine import LocalEngine

_ENGINE_INFO = ("Name", "ServerVersion", "OSType", "Architecture", "NCPU", "MemTotal", "Labels")
_UPLOAD_SECONDS = 3600.0
"""How long a manager keeps a blob that no image has."""

Uploads = dict[tuple[str, str], tuple[int, float]]
"""Maps a user's id and a blob's digest to the blob's size and the time of its upload."""


class _Refusing:
    def __getattr__(self, name: str) -> NoReturn:
        raise AdminsOnly("use a node's own containers, images, volumes and networks")


class TeamEngine(_Refusing):
    """A `LocalEngine` that has only its version. Handlers leave out what they would read from the engine."""

    def __init__(self, engine: LocalEngine) -> None:
        self.api_version = engine.api_version
        self.find_api_version = engine.find_api_version

    async def is_served(self) -> bool:
        return False


class TeamNode(_Refusing):
    """A `NodeApi`."""

    def __init__(self, node: NodeApi, control: TeamControl, caller: Caller, uploads: Uploads) -> None:
        self._node = node
        self._control = control
        self._caller = caller
        self._uploads = uploads

    def control(self) -> TeamControl:
        return self._control

    def view(self) -> View:
        return self._control.visible.view

    def status(self) -> LocalNode:
        return replace(self._node.status(), error="", warnings=(), data_path=None)

    def networks(self) -> tuple[()]:
        return ()

    def attachments(self) -> None:
        return None

    def streams(self) -> "_Streams":
        return _Streams(self._node, self._control)

    def images(self) -> "_Blobs":
        return _Blobs(self._node, self.view(), self._caller, self._uploads)

    async def engine_info(self) -> Mapping[str, Any]:
        return {key: value for key, value in (await self._node.engine_info()).items() if key in _ENGINE_INFO}


class _Streams(_Refusing):
    def __init__(self, node: NodeApi, control: TeamControl) -> None:
        self._node = node
        self._control = control

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[Any]:
        show: Callable[[Stream], object] | None = None
        match request.WhichOneof("kind"):
            case "engine_call":
                self._check_entry(self._task(request.engine_call.task_id))
            case "port_connection":
                self._check_entry(self._task(request.port_connection.task_id))
            case "facts":
                if self._control.visible.role_for(self._task(request.facts.task_id)) < Access.DEPLOYER:
                    show = _ViewersFacts
            case "usage":
                show = self._own_usage
            case _:
                raise AdminsOnly("do this")
        async with self._node.streams().open(node_id, request) as stream:
            yield show(stream) if show else stream

    def _task(self, task_id: str) -> Task:
        if (task := self._control.visible.view.task(task_id)) is None:
            raise NotFound(f"task {task_id} not found")
        return task

    def _check_entry(self, task: Task) -> None:
        """Refuse a task that has more rights than its team's policy allows now. A shell in it would have them too."""
        self._control.require(task.service_name)
        view = self._node.view()
        assert view is not None, "this is a manager"
        if broken := violations_of_task(view, task):
            raise PermissionDenied(f"{task.service_name} must follow its team's policy first: {broken[0]}")

    async def _own_usage(self, frames: AsyncIterable[StreamFrame]) -> AsyncIterator[StreamFrame]:
        async for frame in frames:
            view, own = self._control.visible.view, StreamFrame()
            own.usage.node.CopyFrom(frame.usage.node)
            own.usage.services.extend(item for item in frame.usage.services if view.service(item.id))
            own.usage.tasks.extend(item for item in frame.usage.tasks if view.service(item.service_id))
            yield own


class _ViewersFacts:
    """A stream whose facts lack the command of the health check."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream

    async def receive(self) -> StreamFrame:
        frame = await self._stream.receive()
        if len(frame.facts.health_test) > 1:
            frame.facts.health_test[:] = ("CMD-SHELL", HIDDEN)
        return frame


class _Blobs(_Refusing):
    """`LocalImages` and its store. A blob is present only if an image in `view` has it, or the user has uploaded it."""

    def __init__(self, node: NodeApi, view: View, caller: Caller, uploads: Uploads) -> None:
        self.store = self
        self._store, self.fetch = node.images().store, node.images().fetch
        self.writer = self._store.writer
        self._view = view
        self._caller = caller
        self._uploads = uploads

    def touch(self, digest: str) -> bool:
        return self._is_own(digest) and self._store.touch(digest)

    def size(self, digest: str) -> int | None:
        return self._store.size(digest) if self._is_own(digest) else None

    def read(self, digest: str, limit: int) -> bytes:
        if not self._is_own(digest):
            raise NotFound(f"blob {digest} not found")
        return self._store.read(digest, limit)

    async def write(self, digest: str, chunks: AsyncIterable[bytes], limit: int) -> None:
        for key in [key for key, (_, at) in self._uploads.items() if monotonic() - at > _UPLOAD_SECONDS]:
            del self._uploads[key]
        unfinished = self._caller.user_id, new_id()
        try:
            await self._store.write(digest, self._counted(chunks, unfinished), limit)
        finally:
            self._uploads.pop(unfinished, None)
        self._uploads[self._caller.user_id, digest] = self._store.size(digest) or 0, monotonic()

    async def _counted(self, chunks: AsyncIterable[bytes], key: tuple[str, str]) -> AsyncIterator[bytes]:
        """Yield the chunks while the user's uploads that are in no image fit into the quota for images."""
        quotas = [team.quota.image_bytes for team, _ in self._caller.rights.at_least(Access.DEPLOYER).teams]
        received = 0
        async for chunk in chunks:
            self._uploads[key] = (received := received + len(chunk)), monotonic()
            if all(quotas) and self._loose_bytes() > sum(quotas):
                raise ResourceExhausted(
                    "your uploads of the last hour are larger than your team's quota for images: an admin can raise "
                    "it with `pyswarm team update`"
                )
            yield chunk

    def _loose_bytes(self) -> int:
        return sum(
            size
            for (user_id, digest), (size, _) in self._uploads.items()
            if user_id == self._caller.user_id and not self._view.find(Image, "blob", digest)
        )

    def _is_own(self, digest: str) -> bool:
        return (self._caller.user_id, digest) in self._uploads or bool(self._view.find(Image, "blob", digest))
