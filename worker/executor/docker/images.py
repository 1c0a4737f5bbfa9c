"""The engine's images. Implements `worker.images.local.LocalImages`."""

from bisect import bisect_right
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from datetime import datetime
from http import HTTPStatus
from pathlib import Path

from core.docker.images import is_cluster_image
from core.files import make_private_folder
from worker.engine.calls import Engine, Object, ignoring
from worker.images.local import LocalImage, OnBytes, Unused, ignore_bytes

_NO_TAG = "<none>:<none>"


class DockerImages:
    """The engine also has the user's images and builds, so two folders record which ones are pyswarm's.

    `pulls` has a file for each pulled image, with its id as the name and its tags as the content. `builds` has a file
    for each build, with the name BEGIN_END, in seconds since the epoch.
    """

    def __init__(self, engine: Engine, pulls: Path, builds: Path) -> None:
        self._engine = engine
        self._pulls = pulls
        self._builds = builds
        self._cache: dict[str, list[str]] = {}
        """The ids of the cache records that each build was the last to use, as of the last call of `unused`."""

    async def find(self, image: str) -> LocalImage | None:
        with ignoring(HTTPStatus.NOT_FOUND):
            details = await self._engine.inspect_image(image)
            return LocalImage(details["Id"], details["Size"], details["Architecture"])
        return None

    async def names(self) -> Collection[str]:
        return [tag for image in await self._engine.images() for tag in image.get("RepoTags") or ()]

    async def ids(self) -> Collection[str]:
        return {image["Id"] for image in await self._engine.images()}

    async def pull(self, image: str, registry_auth: str, platform: str = "", on_bytes: OnBytes = ignore_bytes) -> str:
        before = {found["Id"]: _tags(found) for found in await self._engine.images()}
        name = await self._engine.pull(image, registry_auth, platform, on_bytes)
        with ignoring(HTTPStatus.NOT_FOUND), suppress(OSError):  # without its record, the image is never deleted
            details = await self._engine.inspect_image(name)
            record = self._pulls / details["Id"]
            if details["Id"] not in before or record.exists():
                make_private_folder(self._pulls)
                with record.open("a") as file:
                    file.writelines(f"{tag}\n" for tag in _tags(details) - before.get(details["Id"], set()))
        return name

    async def check_access(self, image: str, registry_auth: str) -> None:
        await self._engine.inspect_in_registry(image, registry_auth)

    async def tag(self, image: str, new_name: str) -> None:
        await self._engine.tag_image(image, new_name)

    async def remove(self, image: str) -> None:
        with ignoring(HTTPStatus.NOT_FOUND):
            await self._engine.remove_image(image)

    async def unused(self) -> Collection[Unused]:
        records = {record.name: record for record in self._pulls.glob("*")}
        images = {image["Id"]: image for image in await self._engine.images()}
        for image_id in records.keys() - images.keys():
            records.pop(image_id).unlink(missing_ok=True)
        in_use = {container["ImageID"] for container in await self._engine.list({})}
        found = [
            Unused(records[key].stat().st_mtime if key in records else image["Created"], key)
            for key, image in images.items()
            if key not in in_use and self._is_own(image)
        ]
        builds = sorted(build.name for build in self._builds.glob("*"))
        self._cache = cache_by_build(await self._engine.build_cache(), builds) if builds else {}
        return [*found, *(Unused(_span(build)[1], build) for build in self._cache)]

    async def delete(self, unused_id: str) -> None:
        if unused_id in self._cache:
            await self._engine.prune_build_cache(self._cache[unused_id])
            return
        with ignoring(HTTPStatus.NOT_FOUND), ignoring(HTTPStatus.CONFLICT):
            image = await self._engine.inspect_image(unused_id)
            if self._is_own(image):
                for name in (*_tags(image), *(image.get("RepoDigests") or ()), unused_id):
                    await self.remove(name)

    def save(self, image: str) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        return self._engine.save(image)

    def _is_own(self, image: Object) -> bool:
        tags = _tags(image)
        others = {tag for tag in tags if not is_cluster_image(tag)}
        try:
            return others <= set((self._pulls / image["Id"]).read_text().split())
        except FileNotFoundError:
            return bool(tags) and not others


def cache_by_build(records: Iterable[Object], builds: Sequence[str]) -> dict[str, list[str]]:
    """Return the ids of the records that were created and last used during `builds`, by the build of their last use."""
    spans = list(map(_span, builds))

    def build_at(text: str) -> str:
        at = datetime.fromisoformat(text).timestamp()
        index = bisect_right(spans, at, key=lambda span: span[0]) - 1
        return builds[index] if index >= 0 and at <= spans[index][1] else ""

    found: dict[str, list[str]] = {}
    for record in records:
        if build_at(record["CreatedAt"]) and (last := build_at(record["LastUsedAt"] or record["CreatedAt"])):
            found.setdefault(last, []).append(record["ID"])
    return found


def _span(build: str) -> tuple[float, float]:
    begin, _, end = build.partition("_")
    return float(begin), float(end)


def _tags(image: Object) -> set[str]:
    return set(image.get("RepoTags") or ()) - {_NO_TAG}
