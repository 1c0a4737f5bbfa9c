"""Tells a manager which versions of a project's files a volume has."""

import json

from core.errors import Unavailable
from core.transport.streams import Stream
from proto.streams_pb2 import ProjectFilesRequest
from worker.project_files.mounts import ProjectFiles
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.interfaces import VolumeError


async def serve_project_files(project: ProjectFiles, request: ProjectFilesRequest, stream: Stream) -> None:
    """Send the JSON of `ProjectFiles.describe`. Raises Unavailable if the volume cannot be read."""
    keys = [path.decode(errors="replace") for path in request.paths]
    try:
        described = await project.describe(request.volume, keys)
    except (OSError, TaskError, TemporaryError, VolumeError) as error:
        raise Unavailable(f"cannot read the volume: {error}") from error
    await stream.send_data(json.dumps(described).encode())
