"""The streams to nodes for a user who is no admin."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import NoReturn

from core.errors import NotFound, PermissionDenied
from core.model import Image, Task
from core.settings.confidential import HIDDEN
from core.settings.teams import Access
from core.transport.streams import Stream
from manager.control.admin_calls import AdminsOnly
from manager.control.for_teams import TeamControl
from manager.teams.policy import violations_of_task
from proto.streams_pb2 import StreamFrame, StreamRequest
from pyswarm.daemon.node_api import (
    NodeApi,
)

FrameFilter = Callable[[StreamFrame], StreamFrame]
"""Returns a frame without the parts that the user may not see."""


class TeamStreams:
    """Implements `NodeStreams` for the user's own tasks, images and volumes."""

    def __init__(self, node: NodeApi, control: TeamControl) -> None:
        self._node = node
        self._control = control

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[Stream]:
        frame_filter = self._authorize(request)
        async with self._node.streams().open(node_id, request) as stream:
            if frame_filter is None:
                yield stream
            else:
                yield Stream(_FilteredCall(stream, frame_filter))

    def _authorize(self, request: StreamRequest) -> FrameFilter | None:
        """Return the filter for the node's frames, if one is needed. Raises NotFound and PermissionDenied."""
        match request.WhichOneof("kind"):
            case "engine_call":
                self._check_entry(self._task(request.engine_call.task_id))
            case "port_connection":
                self._check_entry(self._task(request.port_connection.task_id))
            case "facts":
                task = self._task(request.facts.task_id)
                if self._control.visible.role_for(task) < Access.DEPLOYER:
                    return _hide_health_command
            case "image_progress":
                if self._control.visible.view.get(Image, request.image_progress.image_id) is None:
                    raise AdminsOnly
            case "project_files":
                self._control.require(request.project_files.volume)
            case "usage":
                return self._own_usage
            case "usage_history":
                if self._control.visible.view.service(request.usage_history.id) is None:
                    raise AdminsOnly
            case _:
                raise AdminsOnly
        return None

    def _task(self, task_id: str) -> Task:
        task = self._control.visible.view.task(task_id)
        if task is None:
            raise NotFound(f"task {task_id} not found")
        return task

    def _check_entry(self, task: Task) -> None:
        """Refuse a task that has more rights than its team's policy allows now. A shell in it would have them too."""
        self._control.require(task.service_name)
        view = self._node.view()
        assert view is not None, "this is a manager"
        if broken := violations_of_task(view, task):
            raise PermissionDenied(f"{task.service_name} must follow its team's policy first: {broken[0]}")

    def _own_usage(self, frame: StreamFrame) -> StreamFrame:
        view = self._control.visible.view
        own = StreamFrame()
        own.usage.node.CopyFrom(frame.usage.node)
        own.usage.services.extend(item for item in frame.usage.services if view.service(item.id))
        own.usage.tasks.extend(item for item in frame.usage.tasks if view.service(item.service_id))
        return own


def _hide_health_command(frame: StreamFrame) -> StreamFrame:
    if len(frame.facts.health_test) > 1:
        frame.facts.health_test[:] = ("CMD-SHELL", HIDDEN)
    return frame


class _FilteredCall:
    """The source of a read-only `Stream`, which gets the frames of another stream through a filter."""

    def __init__(self, stream: Stream, frame_filter: FrameFilter) -> None:
        self._stream = stream
        self._filter = frame_filter

    async def read(self) -> StreamFrame:
        frame = await self._stream.receive()
        if frame.WhichOneof("body") == "end":
            return frame
        return self._filter(frame)

    async def write(self, _message: StreamFrame, /) -> NoReturn:
        raise AdminsOnly
