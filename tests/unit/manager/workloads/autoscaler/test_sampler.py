"""The leader's streams of usage reports."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import Unavailable
from core.model import Task
from manager.workloads.autoscaler import sampler
from manager.workloads.autoscaler.readings import NodeReport, Readings, TaskLoad
from proto.streams_pb2 import StreamFrame, StreamRequest
from proto.usage_pb2 import TaskUsage, Usage, UsageReport
from tests.support.memory.control_world import ControlWorld
from tests.support.waiting import eventually

CPU = {"pyswarm.autoscale": "1-5", "pyswarm.autoscale.cpu": "0.5"}
REQUESTS = {"pyswarm.autoscale": "1-5", "pyswarm.autoscale.requests": "5"}


class Nodes(ControlWorld):
    def __init__(self) -> None:
        super().__init__()
        self.readings = Readings()
        self.streams: dict[str, tuple[list[str], asyncio.Queue]] = {}
        """The requested services and the frames of each open stream, by node."""

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[AsyncIterator[StreamFrame]]:
        queue: asyncio.Queue = asyncio.Queue()

        async def frames() -> AsyncIterator[StreamFrame]:
            while frame := await queue.get():
                yield frame
                queue.task_done()
            raise Unavailable("the connection was lost")

        self.streams[node_id] = (list(request.usage.service_ids), queue)
        try:
            yield frames()
        finally:
            del self.streams[node_id]

    async def run_task(self, name: str, node_id: str, labels: dict[str, str]) -> str:
        made = await self.create(name)
        await self.change(lambda tx: tx.change(made, spec=replace(made.spec, labels=labels)))
        await self.add_task(name, made, node_id)
        return made.id

    async def send(self, node_id: str, **cpus: float) -> None:
        await eventually("the stream is open", lambda: node_id in self.streams)
        self.clock.advance(15 * SECOND)
        tasks = [TaskUsage(id=task_id, usage=Usage(cpus=value, memory=7)) for task_id, value in cpus.items()]
        self.streams[node_id][1].put_nowait(StreamFrame(usage=UsageReport(tasks=tasks)))
        await self.streams[node_id][1].join()


@pytest.fixture
async def nodes(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Nodes]:
    monkeypatch.setattr(sampler, "PERIOD", SECOND // 100)
    monkeypatch.setattr(sampler, "_RETRY", 0.01)
    made = Nodes()
    for name in ("n1", "n2", "n3"):
        await made.add_node(name)
    running = asyncio.create_task(sampler.UsageSampler(made.store, made.open, made.clock, made.readings).run())
    yield made
    running.cancel()
    await asyncio.wait([running])
    assert running.cancelled()
    assert (made.streams, made.readings) == ({}, Readings())


async def test_streams_are_open_only_to_nodes_with_tasks_whose_usage_matters(nodes: Nodes) -> None:
    await nodes.run_task("plain", "n1", {})
    await nodes.run_task("routed", "n2", REQUESTS)
    web = await nodes.run_task("web", "n3", CPU)
    await eventually("a stream is open", lambda: nodes.streams)
    assert {node_id: stream[0] for node_id, stream in nodes.streams.items()} == {"n3": [web]}
    api = await nodes.run_task("api", "n3", CPU)
    await eventually("both are requested", lambda: nodes.streams.get("n3", [None])[0] == sorted([api, web]))
    for service_id in (api, web):
        await nodes.control.remove_service(service_id)
    await eventually("the stream is closed", lambda: not nodes.streams)


async def test_end_of_another_services_task_does_not_interrupt_the_samples(nodes: Nodes) -> None:
    await nodes.run_task("web", "n1", CPU)
    await nodes.run_task("crashing", "n1", CPU)
    await eventually("both are requested", lambda: len(nodes.streams.get("n1", [()])[0]) == 2)
    await nodes.send("n1", web=9)
    await nodes.change(lambda tx: tx.delete(Task, "crashing"))
    await nodes.run_task("api", "n2", CPU)
    await eventually("the sampler has seen the changes", lambda: "n2" in nodes.streams)
    await nodes.send("n1", web=0.5)
    assert "n1" in nodes.readings.reports


async def test_short_first_report_of_each_stream_is_no_sample(nodes: Nodes) -> None:
    await nodes.run_task("web", "n1", CPU)
    await nodes.send("n1", web=9)
    assert not nodes.readings.reports
    since = nodes.clock.now()
    await nodes.send("n1", web=0.5)
    expected = {"n1": NodeReport(since, since + 15 * SECOND, {"web": TaskLoad(0.5, 7)})}
    assert nodes.readings.reports == expected
    broken = nodes.streams["n1"]
    broken[1].put_nowait(None)
    await eventually("the stream is opened again", lambda: nodes.streams.get("n1", broken) is not broken)
    await nodes.send("n1", web=9)
    assert nodes.readings.reports == expected


async def test_impossible_figures_are_left_out(nodes: Nodes) -> None:
    await nodes.run_task("web", "n1", CPU)
    await nodes.send("n1")
    await nodes.send("n1", web=1, nan=float("nan"), infinite=float("inf"), negative=-1)
    assert list(nodes.readings.reports["n1"].tasks) == ["web"]
