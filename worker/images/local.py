"""What the node needs from the store in which its executor keeps unpacked images."""

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol

OnBytes = Callable[[int], None]
"""Gets the number of bytes that a pull has received so far."""


def ignore_bytes(count: int) -> None:
    """Do nothing."""


class LocalImage(NamedTuple):
    id: str
    size: int
    """The unpacked size in bytes."""
    architecture: str
    """As in an image's configuration, such as `amd64`."""


class Unused(NamedTuple):
    """An image that pyswarm has pulled and that no container has, or the cache of one of its builds."""

    used_at: float
    """In seconds since the epoch."""
    id: str


class LocalImages(Protocol):
    """Each call may raise TaskError and TemporaryError. `registry_auth` is the header X-Registry-Auth, or empty.

    The cluster's own images are pulled like any other, from an endpoint on loopback, and then tagged.
    """

    async def find(self, image: str) -> LocalImage | None:
        """Return the image with this name, which may have a tag and a digest."""
        ...

    async def names(self) -> Collection[str]:
        """Return all names with a tag, as NAME:TAG. The names that `tag` has added are unchanged."""
        ...

    async def ids(self) -> Collection[str]: ...

    async def pull(self, image: str, registry_auth: str, platform: str = "", on_bytes: OnBytes = ignore_bytes) -> str:
        """Pull the image even if the node has it, and return its name here. The default tag is `latest`."""
        ...

    async def check_access(self, image: str, registry_auth: str) -> None:
        """Ask the registry for the image's manifest. Raises TaskError if it refuses."""
        ...

    async def tag(self, image: str, new_name: str) -> None:
        """Give the image one more name, NAME:TAG."""
        ...

    async def remove(self, image: str) -> None:
        """Remove the name if it exists, and the image with its last name. Fails if a container uses this image."""
        ...

    async def unused(self) -> Collection[Unused]:
        """Return what `delete` may delete: nothing that a user has built, loaded, pulled or tagged."""
        ...

    async def delete(self, unused_id: str) -> None:
        """Delete an item of `unused`, unless it is in use by now."""
        ...

    def save(self, image: str) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """Yield the image's archive, in a format that `core.docker.image_archive` reads."""
        ...
