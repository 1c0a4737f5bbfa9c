"""The inspection of many services, in simulated time."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock

from core.model import Task
from core.transport.streams import KEPT_CONNECTIONS
from manager.diagnosis import Code, Finding, Severity
from proto.streams_pb2 import ContainerFacts, StreamFrame
from pyswarm.daemon.api.node_diagnostics import with_diagnostics
from tests.support.fakes.warp import WarpLoop


class Nodes:
    """Each node serves one request at a time, in the given number of seconds."""

    def __init__(self, **seconds: float) -> None:
        self.most_open = 0
        self._seconds = seconds
        self._open = Counter[str]()
        self._busy = {node: asyncio.Lock() for node in seconds}
        self._stream = Mock(receive=AsyncMock(return_value=StreamFrame(facts=ContainerFacts(is_running=True))))

    @asynccontextmanager
    async def open(self, node_id: str, request: object):
        self._open[node_id] += 1
        self.most_open = max(self.most_open, self._open[node_id])
        async with self._busy[node_id]:
            await asyncio.sleep(self._seconds[node_id])
        yield self._stream
        self._open[node_id] -= 1

    def inspect(self, count: int) -> tuple[Counter[str], float]:
        """Inspect `count` tasks on each node. Return how many were left out on each, and the time."""
        findings = [
            Finding(Code.RUNNING, Severity.NOTE, "", task=Task(id=f"{node}{number}", node_id=node), services=(node,))
            for node in self._seconds
            for number in range(count)
        ]
        with asyncio.Runner(loop_factory=WarpLoop) as runner:
            begin = runner.get_loop().time()
            found = runner.run(with_diagnostics(findings, Mock(), self))
            seconds = runner.get_loop().time() - begin
        return Counter(item.services[0] for item in found if item.code is Code.NOT_INSPECTED), round(seconds, 1)


def test_all_of_500_services_on_a_slow_node_are_inspected_over_few_connections() -> None:
    nodes = Nodes(slow=0.015)
    assert nodes.inspect(500) == ({}, 7.5)
    assert nodes.most_open == KEPT_CONNECTIONS


def test_silent_node_costs_one_timeout_and_does_not_hide_other_nodes() -> None:
    assert Nodes(dead=3600, well=0.01).inspect(100) == ({"dead": 100}, 3)


def test_inspection_ends_after_ten_seconds() -> None:
    assert Nodes(slow=0.3).inspect(100) == ({"slow": 67}, 10)
