"""Tells a manager which versions of a project's files a volume has."""

import json
from collections.abc import Callable, Iterable

from core.errors import Unavailable
from core.model import Task, TaskState
from core.transport.streams import Stream
from proto.streams_pb2 import ProjectFilesRequest
from worker.project_files.mounts import ProjectFiles
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.interfaces import VolumeError


async def serve_project_files(
    project: ProjectFiles, tasks: Callable[[], Iterable[Task]], request: ProjectFilesRequest, stream: Stream
) -> None:
    """Send the JSON of `ProjectFiles.describe`. Raises Unavailable if the volume cannot be read."""
    running = (task for task in tasks() if task.desired_state is TaskState.RUNNING)
    mounts = (mount for task in running for mount in task.spec.container.mounts if mount.source == request.volume)
    keys = [path.decode(errors="replace") for path in request.paths]
    try:
        described = await project.describe(request.volume, keys, [mount for mount in mounts if mount.files])
    except (OSError, TaskError, TemporaryError, VolumeError) as error:
        raise Unavailable(f"cannot read the volume: {error}") from error
    await stream.send_data(json.dumps(described).encode())
