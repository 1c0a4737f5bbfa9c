"""Autolock: encrypt a manager's key file with the cluster's unlock key, and its Raft log with a key from that file."""

import asyncio

from core.backoff import Backoff
from core.errors import PyswarmError
from core.logs import logger
from pyswarm.daemon.node.keychain import Keychain
lazy from manager.server.manager import Manager

log = logger("node")


class Locker:
    """Applies the cluster's autolock setting to one node."""

    def __init__(self, keychain: Keychain, backoff: Backoff) -> None:
        self._keychain = keychain
        self._backoff = backoff
        self.problem = ""
        """Why the autolock setting cannot be applied. Empty if there is no problem."""

    async def follow(self, manager: Manager) -> None:
        """Apply each change of the unlock key that `manager` reports, until cancelled.

        An empty key means that autolock is off. Failures, such as a full disk, are retried.
        """
        changed = asyncio.Event()
        unwatch = manager.watch_unlock_key(changed.set)
        try:
            while True:
                changed.clear()
                try:
                    await self._lock(manager)
                except (PyswarmError, OSError) as error:
                    self.problem = f"cannot apply the cluster's autolock setting to this manager's keys: {error}"
                    log.warning("cannot apply the autolock setting; retrying", reason=str(error))
                    await asyncio.sleep(self._backoff.next())
                else:
                    self.problem = ""
                    self._backoff.reset()
                    await changed.wait()
        finally:
            unwatch()

    async def _lock(self, manager: Manager) -> None:
        unlock_key = manager.unlock_key
        if unlock_key is None:
            return
        log_key = await asyncio.to_thread(self._keychain.begin_locking, unlock_key)
        if log_key is None:
            return
        await manager.lock_log(log_key)
        await asyncio.to_thread(self._keychain.finish_locking)
        log.info("this manager's keys are locked" if unlock_key else "this manager's keys are no longer locked")
