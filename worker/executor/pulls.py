"""Pulls images. Tasks that need the same image share one pull."""

import asyncio

from worker.images import Puller
from worker.task_errors import TaskError


class Pulls:
    def __init__(self, puller: Puller) -> None:
        self._puller = puller
        self._pulls: dict[tuple[str, str, str], asyncio.Task[str]] = {}

    async def pull(self, image: str, registry_auth: str, platform: str = "") -> str:
        """Pull the image, and return its local name. The pull continues if this call is cancelled."""
        key = (image, registry_auth, platform)
        if key not in self._pulls:
            self._pulls[key] = asyncio.create_task(self._puller.pull(*key))
            self._pulls[key].add_done_callback(lambda _: self._pulls.pop(key))
            self._pulls[key].add_done_callback(ignore_error)
        try:
            return await asyncio.shield(self._pulls[key])
        except TaskError as error:
            raise TaskError(f"image {image} is not on this node and cannot be pulled: {error}") from error


def ignore_error(job: asyncio.Task[object]) -> None:
    """Read the error of `job`, because asyncio logs each error that was not read."""
    if not job.cancelled():
        job.exception()
