"""Keeps a power cut from leaving damaged images in the executor's store.

Neither the engine nor podman syncs the files of a layer before it records the layer as complete. So the node lists the
layers that it has synced. After the host's next boot, all other layers may be damaged, whichever program wrote them.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Set
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Protocol

from core.files import replace_private_file
from core.linux.boot import boot_id
from core.logs import logger
from worker import programs
from worker.task_errors import TaskError, TemporaryError

SYNC_INTERVAL = 30.0
"""Seconds between two searches for layers that other programs have added."""
_RETRY_SECONDS = 0.5

log = logger("worker.images")


class LayerStore(Protocol):
    """Each call may raise TaskError, TemporaryError and OSError."""

    async def folder(self) -> Path:
        """Return a folder on the file system of the layers."""
        ...

    async def layers(self) -> set[str]:
        """Return the ids of the complete layers."""
        ...

    async def repair(self, unsynced: Set[str]) -> None:
        """Remove these layers and all that depends on them, unless they are intact. Also raises PyswarmError."""
        ...


class SyncedLayers:
    """`file` has the list of the synced layers, and the id of the boot in which it was written."""

    def __init__(self, file: Path, store: LayerStore) -> None:
        self._file = file
        self._store = store
        self.folder = store.folder
        self._boot = boot_id()
        self._synced: set[str] = set()
        self._syncing: set[str] = set()
        self._unrepaired: set[str] = set()
        self._failure: Exception | None = None
        self._is_recovered = False
        self._recovering = asyncio.Lock()
        self._writing = asyncio.Lock()
        self._pulled = asyncio.Event()

    async def recover(self) -> None:
        """Repair what the end of the last boot has damaged. Call it before any use of an image. Waits for an engine."""
        async with self._recovering:
            while not self._is_recovered:
                try:
                    await self._recover()
                except TemporaryError:
                    await asyncio.sleep(_RETRY_SECONDS)
                    continue
                except Exception as error:  # tasks with other images must still run
                    self._failure = error
                self._is_recovered = True

    @asynccontextmanager
    async def pulling(self) -> AsyncIterator[None]:
        """Sync the layers that the block adds. This happens in the background, so tasks start at once."""
        await self.recover()
        with _logged():  # the pull may add a layer again that was removed since the last sync
            present = await self._store.layers()
            self._syncing &= present
            if not self._synced <= present:
                self._synced &= present
                await self._record()
        try:
            yield
        finally:
            self._pulled.set()

    async def run(self) -> None:
        """Sync new layers until cancelled."""
        await self.recover()
        while True:
            if self._failure is not None:  # the node shows it as a fault while it is repeated
                log.error("cannot repair the images that a power cut may have damaged", exc_info=self._failure)
            with suppress(TimeoutError):
                async with asyncio.timeout(SYNC_INTERVAL):
                    await self._pulled.wait()
            self._pulled.clear()
            with _logged():
                await self._sync()

    async def _recover(self) -> None:
        present = await self._store.layers()
        try:
            boot, synced = json.loads(self._file.read_bytes())
        except FileNotFoundError, ValueError:  # the node is new, or had an earlier version
            boot, synced = self._boot, ()
        self._synced = present.intersection(synced)
        if boot != self._boot and (unsynced := present - self._synced):
            log.warning("checking the layers that were not synced before the host stopped", count=len(unsynced))
            self._unrepaired = unsynced
            await self._store.repair(unsynced)
            self._unrepaired = set()
        await self._sync(is_first=True)

    async def _sync(self, is_first: bool = False) -> None:
        self._syncing = await self._store.layers()
        self._unrepaired &= self._syncing
        self._syncing -= self._unrepaired
        if self._syncing - self._synced:
            _, error = await programs.run("sync", "-f", await self._store.folder())
            if error:
                raise TaskError(error)
        if is_first or self._syncing != self._synced:
            self._synced = set(self._syncing)
            await self._record()

    async def _record(self) -> None:
        async with self._writing:
            boot = "" if self._failure else self._boot  # so the next daemon tries the repair again
            data = json.dumps([boot, sorted(self._synced)]).encode()
            await asyncio.to_thread(replace_private_file, self._file, data)


@contextmanager
def _logged() -> Iterator[None]:
    try:
        yield
    except TemporaryError:
        pass  # the node already reports that its engine does not respond
    except (TaskError, OSError) as error:
        log.warning("cannot sync the layers of images", error=str(error))


def has_lost_links(folder: Path) -> bool:
    """Return whether a layer of the driver overlay has lost the files that connect it to its parents."""
    return any(file.exists() and not file.read_bytes().strip(b"\0") for file in (folder / "link", folder / "lower"))
