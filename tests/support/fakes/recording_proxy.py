"""A router's proxy for agents without containers."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from core.model.router_messages import RouterAck, RouterState, RouterTraffic


class RecordingProxy:
    """Implements `RouterProxy`. It records the states, and acknowledges them with the values of `report`."""

    def __init__(self) -> None:
        self.states: list[RouterState] = []
        self._ack = RouterAck()

    async def run(self, on_ack: Callable[[RouterAck], None], on_traffic: Callable[[RouterTraffic], None]) -> None:
        self._on_ack, self.on_traffic = on_ack, on_traffic
        await asyncio.Event().wait()

    async def apply(self, state: RouterState) -> RouterAck:
        self.states.append(state)
        self.report(version=state.version)
        return self._ack

    def report(self, **values: object) -> None:
        self._ack = replace(self._ack, **values)
        self._on_ack(self._ack)
