"""The engine's images. Implements `worker.images.local.LocalImages`."""

from collections.abc import AsyncIterator, Collection
from contextlib import AbstractAsyncContextManager
from http import HTTPStatus

from worker.engine.calls import Engine, ignoring
from worker.images.local import LocalImage


class DockerImages:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def find(self, image: str) -> LocalImage | None:
        with ignoring(HTTPStatus.NOT_FOUND):
            details = await self._engine.inspect_image(image)
            return LocalImage(details["Id"], details["Size"], details["Architecture"])
        return None

    async def names(self) -> Collection[str]:
        return [tag for image in await self._engine.images() for tag in image.get("RepoTags") or ()]

    async def ids(self) -> Collection[str]:
        return {image["Id"] for image in await self._engine.images()}

    async def pull(self, image: str, registry_auth: str, platform: str = "") -> str:
        return await self._engine.pull(image, registry_auth, platform)

    async def check_access(self, image: str, registry_auth: str) -> None:
        await self._engine.inspect_in_registry(image, registry_auth)

    async def tag(self, image: str, new_name: str) -> None:
        await self._engine.tag_image(image, new_name)

    async def remove(self, image: str) -> None:
        with ignoring(HTTPStatus.NOT_FOUND):
            await self._engine.remove_image(image)

    def save(self, image: str) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        return self._engine.save(image)
