"""Applies the leader's network updates on this node, and acknowledges them."""

import asyncio
import dataclasses
from collections.abc import Callable, Sequence
from functools import partial

from core.codec import load
from core.logs import logger
from core.model import NetworkAck, NetworkUpdate
from worker.feeds.follower import Outbox, Receivers
from worker.network import Networks
from worker.tasks.task_manager import RETRY_DELAY

OnAck = Callable[[NetworkAck], None]

log = logger("worker.network")


def joined(updates: Sequence[NetworkUpdate]) -> NetworkUpdate:
    """Return one update that has the same result as all `updates`. Only the first of them can be `complete`.

    A node first removes networks, and then applies changes. So the changes from before a removal are left out.
    """
    removed_by = {network_id: index for index, update in enumerate(updates) for network_id in update.removed}
    return dataclasses.replace(
        updates[-1],
        complete=updates[0].complete,
        changes=tuple(
            change
            for index, update in enumerate(updates)
            for change in update.changes
            if index >= removed_by.get(change.network_id, 0)
        ),
        removed=tuple(removed_by),
    )


class NetworksFollower:
    def __init__(self, networks: Networks) -> None:
        self._networks = networks
        self._waiting: list[tuple[NetworkUpdate, OnAck]] = []
        self._wake = asyncio.Event()
        self._last: tuple[int, OnAck] | None = None
        """The version of the last applied update, and the function that acknowledges it."""
        self._offered = self._applied = 0
        """The numbers of updates."""
        self._progress = asyncio.Condition()
        self.on_applied: Callable[[], None] = lambda: None

    def open(self, outbox: Outbox) -> Receivers:
        parts: list[NetworkUpdate] = []

        def receive(message: bytes) -> None:
            parts.append(load(NetworkUpdate, message))
            if not parts[-1].more:
                self._offer(joined(parts), partial(outbox.put, "network_ack"))
                parts.clear()

        return {"networks": receive}

    def _offer(self, update: NetworkUpdate, on_ack: OnAck) -> None:
        """Apply `update`, then call `on_ack` on the event loop.

        All waiting updates are applied as one, so a node that is behind goes straight to the newest state. Only the
        last `on_ack` is then called.
        """
        if update.complete:
            self._waiting.clear()
        self._waiting.append((update, on_ack))
        self._offered += 1
        self._wake.set()

    async def applied(self) -> None:
        """Wait until the updates that were offered before this call are applied."""
        offered = self._offered
        async with self._progress:
            await self._progress.wait_for(lambda: self._applied >= offered)

    def report(self, ack: NetworkAck) -> None:
        """Acknowledge the last applied update again, with the errors and the tunnel of `ack`."""
        if self._last is not None:
            version, on_ack = self._last
            on_ack(dataclasses.replace(ack, version=version))

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            waiting, self._waiting, offered = self._waiting, [], self._offered
            update, on_ack = joined([update for update, _ in waiting]), waiting[-1][1]
            try:
                ack = await self._networks.apply(update)
            except Exception:
                log.exception("network update not applied; retrying", version=update.version)
                if not (self._waiting and self._waiting[0][0].complete):
                    self._waiting.insert(0, (update, on_ack))
                await asyncio.sleep(RETRY_DELAY)
                self._wake.set()
            else:
                self._last = ack.version, on_ack
                on_ack(ack)
                self.on_applied()
                async with self._progress:
                    self._applied = offered
                    self._progress.notify_all()
