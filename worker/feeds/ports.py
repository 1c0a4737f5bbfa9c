"""Applies the newest ingress state (the routes of published ports) on this node, and acknowledges it to the leader."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from core.codec import decode
from core.logs import logger
from core.model import IngressAck, IngressChange, IngressState, PublishedPorts
from core.transport.port_table import PortTable
from proto import model_pb2
from worker.feeds.follower import Outbox, Receivers
from worker.tasks.task_manager import RETRY_DELAY

log = logger("worker.published")


class PortsFollower:
    """Applies one ingress state at a time."""

    def __init__(self, ports: PublishedPorts) -> None:
        self._ports = ports
        self._newest: tuple[IngressState, Callable[[IngressAck], None]] | None = None
        self._wake = asyncio.Event()
        self._is_drained = False
        self._is_lossy = False
        self.report: Callable[[IngressAck], None] = lambda ack: None
        """Sends an acknowledgement in the newest session."""

    def open(self, outbox: Outbox) -> Receivers:
        table, report = PortTable(), partial(outbox.put, "ingress_ack")
        self.report = report

        def receive_change(message: model_pb2.IngressChange) -> None:
            nonlocal table
            change = decode(IngressChange, message)
            if change.complete:
                table = PortTable()
            table.apply(change)
            self._offer(table.state(change.version), report)

        return {"ingress_change": receive_change}

    def set_node_state(self, is_drained: bool, is_lossy: bool) -> None:
        if (is_drained, is_lossy) != (self._is_drained, self._is_lossy) and self._newest is not None:
            self._wake.set()
        self._is_drained = is_drained
        self._is_lossy = is_lossy

    def _offer(self, state: IngressState, on_ack: Callable[[IngressAck], None]) -> None:
        """Apply `state` next, then call `on_ack` on the event loop. Earlier states that still wait are skipped."""
        self._newest = (state, on_ack)
        self._wake.set()

    async def run(self) -> None:
        """Apply the offered states until cancelled."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            assert self._newest is not None
            state, on_ack = self._newest
            try:
                ack = await self._ports.apply(replace(state, is_drained=self._is_drained, is_lossy=self._is_lossy))
            except Exception:
                log.exception("published ports not applied; retrying", version=state.version)
                await asyncio.sleep(RETRY_DELAY)
                self._wake.set()
            else:
                on_ack(ack)
