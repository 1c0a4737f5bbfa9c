"""Tells the receivers that the disk of the only manager hangs. The cluster can then store no finding and no message."""

import asyncio
import os
from collections.abc import Callable

from core.model import Notification, Notifier
from manager.state.store import View
from pyswarm.daemon.leader import delivery
from pyswarm.daemon.leader.notifications import CHECK_SECONDS, signed, unstored_hang


class DiskAlarm:
    """`disk_hang` returns this node's report about a hung disk, or an empty string. Failed messages are repeated."""

    def __init__(self, store: View, disk_hang: Callable[[], str]) -> None:
        self._store = store
        self._disk_hang = disk_hang
        self._told: set[str] = set()
        """The ids of the receivers that have the message, but no all-clear."""

    async def run(self) -> None:
        while True:
            earlier = self._unstored_hang()  # the report about another disk is stored within moments
            await asyncio.sleep(CHECK_SECONDS)
            if earlier and self._unstored_hang():
                await asyncio.gather(*(self._tell(notifier, earlier) for notifier in self._receivers()))
            elif not self._disk_hang():
                await asyncio.gather(*map(self._clear, self._receivers()))

    def _unstored_hang(self) -> str:
        return unstored_hang(self._store, self._disk_hang())

    def _receivers(self) -> list[Notifier]:
        return [item for item in self._store.all(Notifier) if not (item.spec.is_heartbeat or item.spec.team)]

    async def _tell(self, notifier: Notifier, hang: str) -> None:
        body = f"The only manager cannot store changes, so no task is replaced: {hang}"
        if notifier.id not in self._told and await self._send(notifier, body, is_end=False):
            self._told.add(notifier.id)

    async def _clear(self, notifier: Notifier) -> None:
        if notifier.id in self._told and await self._send(notifier, "The disk works again.", is_end=True):
            self._told.remove(notifier.id)

    async def _send(self, notifier: Notifier, body: str, is_end: bool) -> bool:
        title = f"{'Resolved' if is_end else 'Problem'}: the disk of {os.uname().nodename}"
        message = Notification(title, body, is_end, key=f"{notifier.id}-disk")
        outcome = await delivery.send(notifier.spec.url, signed(self._store, message))
        return not outcome.has_reached_nobody
