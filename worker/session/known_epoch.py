"""The newest epoch that this node knows. It is stored, so that the node never goes back to a replaced cluster."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path

from core.epochs import FIRST_EPOCH, Epoch
from core.errors import LEAVE_DELETES, FailedPrecondition
from core.files import replace_private_file
from core.logs import logger

RETRY_SECONDS = 5.0

log = logger("worker.session")


class KnownEpoch:
    """Without `path`, nothing is stored. Raises FailedPrecondition if the file is damaged, and OSError."""

    def __init__(self, path: Path | None = None, is_manager: Callable[[], bool] = bool) -> None:
        self.epoch = FIRST_EPOCH
        self.is_superseded = False
        """Whether this node's tasks and log are those of an earlier epoch."""
        self.is_manager = is_manager
        self._path = path
        self._write_failed = asyncio.Event()
        if path is not None and path.exists():
            self._load(path)

    @property
    def removal(self) -> str:
        """The error for the user if a recovery has replaced this manager; else empty."""
        if not (self.is_superseded and self.is_manager()):
            return ""
        return (
            f"this manager was removed from the cluster, which was recovered at {', '.join(self.epoch.managers)}. It "
            "runs no tasks, and keeps its data; to bring it back, run `pyswarm leave --force` on it and join again"
        )

    def supersede(self, epoch: Epoch) -> bool:
        """Record that a later epoch has replaced this node's cluster. Return whether this is news.

        A worker has left the old cluster once it has had a session in that epoch. A manager's log never leaves it.
        """
        if epoch.number <= self.epoch.number and (self.is_superseded or not self.is_manager()):
            return False
        log.warning("a recovery has replaced this node's cluster", managers=epoch.managers)
        self._save(max(epoch, self.epoch), is_superseded=True)
        return True

    def enter(self, number: int) -> None:
        """Record that this node belongs to the epoch with this number, which is not before the known one."""
        if number > self.epoch.number or self.is_superseded:
            self._save(Epoch(number), is_superseded=False)

    async def keep_stored(self) -> None:
        """Repeat a write that has failed, as on a full disk. Run until cancelled."""
        while True:
            await self._write_failed.wait()
            await asyncio.sleep(RETRY_SECONDS)
            self._save(self.epoch, self.is_superseded)

    def _load(self, path: Path) -> None:
        try:
            fields = json.loads(path.read_text())
            self.epoch, self.is_superseded = Epoch.from_text(fields["epoch"]), bool(fields["is_superseded"])
        except (ValueError, TypeError, KeyError) as error:
            raise FailedPrecondition(
                f"{path} is damaged ({error}); run `pyswarm leave --force`, then join again. {LEAVE_DELETES}"
            ) from None

    def _save(self, epoch: Epoch, is_superseded: bool) -> None:
        self.epoch, self.is_superseded = epoch, is_superseded
        if self._path is None:
            return
        fields = {"epoch": epoch.to_text(), "is_superseded": is_superseded}
        try:
            replace_private_file(self._path, json.dumps(fields).encode())
        except OSError as error:  # with a full disk, the node must obey all the same
            if not self._write_failed.is_set():
                log.error("cannot store the cluster's epoch yet; a restart would lose it", reason=str(error))
            self._write_failed.set()
        else:
            self._write_failed.clear()
