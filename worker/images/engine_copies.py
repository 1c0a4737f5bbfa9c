"""The cluster's images in the store of the executor's backend, which is called the engine here.

The engine knows each by `core.docker.images.engine_name`. So a container's image does not depend on the endpoint's
port, and has the same name in the classic and the containerd image store.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any
from weakref import WeakValueDictionary

from core.docker.images import engine_name, is_cluster_image
from core.logs import logger
from core.model import ImageOrder
from worker.images.endpoint import Endpoint, Pull
from worker.images.local import LocalImages
from worker.images.shared_calls import SharedCalls
from worker.task_errors import TaskError

log = logger("worker.images")


class EngineCopies:
    """The methods raise the errors of `LocalImages`. `on_change` is called after a pull."""

    def __init__(self, images: LocalImages, endpoint: Endpoint, on_change: Callable[[], None]) -> None:
        self.names: set[str] = set()
        self._images = images
        self._endpoint = endpoint
        self._on_change = on_change
        self._pulls: SharedCalls[None] = SharedCalls()
        self._turns = WeakValueDictionary[str, asyncio.Lock]()
        """By digest. If two podman processes change the names of one image at the same time, a name can get lost."""

    async def pull(self, order: ImageOrder, platform: str) -> str:
        """Pull the image from the endpoint if needed, and return its name in the engine. Also raises PyswarmError."""
        name = engine_name(order.reference)
        if platform or await self._images.find(name) is None:
            await self._pulls.call((name, platform), lambda: self._pull(order, name, platform))
        return name

    async def refresh(self) -> None:
        """Read `names` from the engine, because users can remove images."""
        before = set(self.names)
        tags = await self._images.names()
        self.names = set(filter(is_cluster_image, tags)) | (self.names - before)

    async def remove(self, names: Iterable[str]) -> None:
        """Remove the images, except those that containers still use."""
        for name in names:
            try:
                await self._images.remove(name)
            except TaskError as error:
                log.debug("an image stays in the engine", image=name, reason=str(error))
            else:
                self.names.discard(name)

    async def _pull(self, order: ImageOrder, name: str, platform: str) -> None:
        async with self._turns.setdefault(order.reference.partition("@")[2], asyncio.Lock()):
            await self._pull_and_tag(order, name, platform)

    async def _pull_and_tag(self, order: ImageOrder, name: str, platform: str) -> None:
        async with self._endpoint.offer(order) as pull:
            try:
                await self._download(pull, platform)
                await self._images.tag(pull.image, name)
            except TaskError as error:
                raise TaskError(str(error).replace(pull.image, order.reference)) from error
        self.names.add(name)
        self._on_change()
        with suppress(TaskError):
            await self._images.remove(pull.image)

    async def _download(self, pull: Pull, platform: str) -> None:
        pulling = asyncio.create_task(self._images.pull(pull.image, pull.registry_auth, platform))
        try:
            outcomes: list[asyncio.Future[Any]] = [pulling, pull.failure]
            await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
            if pull.failure.done():
                raise pull.failure.result()
            pulling.result()
        finally:
            pulling.cancel()
            await asyncio.gather(pulling, return_exceptions=True)
