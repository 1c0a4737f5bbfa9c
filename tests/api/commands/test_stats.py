"""`pyswarm stats` and its HTTP route, with simulated reports of the nodes."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import NodeState, NodeStatus
from core.model.routes import Route
from core.model.traffic import RouteCounts, RouteStatus, RoutingStatus
from core.settings.routes import route_labels
from proto.streams_pb2 import StreamFrame, StreamRequest
from proto.usage_pb2 import NodeUsage, ServiceUsage, TaskUsage, Usage, UsageReport
from pyswarm.cli.monitoring.stats import _screen
from tests.support.waiting import eventually

GIB = 1 << 30
NODE = NodeUsage(
    tasks=2, cpus=1, memory=GIB, total_cpus=2, total_memory=4 * GIB, reserved_cpus=0.5, reserved_memory=GIB
)
USAGE = Usage(cpus=0.25, memory=50 << 20, memory_limit=100 << 20, received=2048, sent=1024, processes=3)


class NodeStreams:
    """Answers for all nodes. `errors` maps ids of nodes to the errors that they send."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.errors = {}
        self.requests: dict[str, list[StreamRequest]] = {}
        self.open_now = 0

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[AsyncIterator[StreamFrame]]:
        self.requests.setdefault(node_id, []).append(request)
        self.open_now += 1
        try:
            yield self._frames(node_id, request.usage.each_task)
        finally:
            self.open_now -= 1

    async def _frames(self, node_id: str, each_task: bool) -> AsyncIterator[StreamFrame]:
        if node_id in self.errors:
            raise self.errors[node_id]
        (service,) = self.cluster.services.values()
        tasks = [task for task in self.cluster.tasks.values() if task.node_id == node_id]
        sums = [ServiceUsage(id=service.id, name="web", tasks=1, usage=USAGE) for _ in tasks]
        shown = [TaskUsage(id=t.id, name=f"web.{t.slot}", service_id=service.id, usage=USAGE) for t in tasks]
        while True:
            yield StreamFrame(usage=UsageReport(node=NODE, services=sums, tasks=shown if each_task else ()))
            await asyncio.sleep(0.01)


@pytest.fixture
async def streams(node, cluster):
    """Return the streams to the nodes `vm` and `vm2`. Each has a task of the service `web`."""
    await cluster.add_node("vm2")
    await cluster.run("web", replicas=2)
    made = NodeStreams(cluster)
    node.streams = lambda: made
    yield made
    await eventually("all streams to nodes are closed", lambda: not made.open_now)


def node_id(cluster, name):
    return next(node.id for node in cluster.nodes.values() if node.description.hostname == name)


async def test_tables_show_services_tasks_and_nodes(pyswarm, streams):
    services = (await pyswarm("stats", "--no-stream")).lines
    assert services[0].split()[:4] == ["SERVICE", "TASKS", "CPU", "%"]
    assert " ".join(services[1].split()) == "web 2 50.00% 100MiB / 200MiB 50.00% 4KiB / 2KiB 0B / 0B 6"
    tasks = (await pyswarm("stats", "--no-stream", "--format", "{{.Name}} {{.Node}} {{.MemUsage}}", "web")).lines
    assert sorted(line.partition(" ")[0] for line in tasks) == ["web.1", "web.2"]
    assert {line.split()[1] for line in tasks} == {"vm", "vm2"}
    nodes = (await pyswarm("stats", "--no-stream", "--nodes")).lines
    assert " ".join(nodes[1].split()) == "vm 2 50.00% 0.5 of 2 1GiB / 4GiB 25.00% 1GiB"


async def test_name_of_a_task_selects_only_this_task(pyswarm, streams):
    async def shown(*names):
        return (await pyswarm("stats", "--no-stream", "--format", "{{.Name}}", *names)).lines

    assert await shown("web.2") == ["web.2"]
    assert await shown("web.2", "web") == ["web.1", "web.2"]
    refused = await pyswarm.run("stats", "--no-stream", "web.3")
    assert refused.exit == 1
    assert "there is no service or running task web.3" in refused.stderr


async def test_nodes_without_a_report_are_named_with_the_reason(pyswarm, cluster, streams):
    streams.errors[node_id(cluster, "vm2")] = FailedPrecondition("update pyswarm there")
    shown = await pyswarm("stats", "--no-stream")
    assert shown.lines[1].split()[:2] == ["web", "1"]
    assert shown.stderr == "vm2 is not included: update pyswarm there\n"

    def lose(tx):
        tx.update(replace(tx.node(node_id(cluster, "vm2")), status=NodeStatus(NodeState.DOWN)))

    await cluster.write(lose)
    assert "is not included: the node is down\n" in (await pyswarm("stats", "--no-stream")).stderr


async def test_node_ls_shows_usage_and_a_dash_for_a_silent_node(pyswarm, cluster, streams):
    streams.errors[node_id(cluster, "vm2")] = FailedPrecondition("update pyswarm there")
    heading, vm, vm2 = (await pyswarm("node", "ls", "--usage")).lines
    assert heading.split()[-4:] == ["CPU", "(RESERVED)", "MEMORY", "(RESERVED)"]
    assert " ".join(vm.split()).endswith(" 1.00 (0.5) of 2 1GiB (1GiB) of 4GiB")
    assert vm2.split()[-2:] == ["-", "-"]
    shown = await pyswarm("node", "ls", "--usage", "--format", "{{.Hostname}}: {{.CPU}}")
    assert shown.lines == ["vm: 1.00 (0.5) of 2", "vm2: -"]


async def test_only_nodes_with_selected_tasks_are_asked(session, cluster, streams):
    task = next(task for task in cluster.tasks.values() if task.node_id == node_id(cluster, "vm2"))
    url = f'http://host/pyswarm/stats?filters={{"id":["{task.id}"],"service":["web"]}}'
    async with session.get(url) as response:
        assert [node["Hostname"] for node in (await response.json())["Nodes"]] == ["vm2"]
    ((request,),) = streams.requests.values()
    assert (list(request.usage.task_ids), list(request.usage.service_ids)) == ([task.id], list(cluster.services))


async def test_stream_sends_a_result_in_each_interval(session, streams):
    async with session.get("http://host/pyswarm/stats?stream=1&tasks=0") as response:
        for _ in range(2):
            result = json.loads(await response.content.readline())
            assert (len(result["Services"]), len(result["Tasks"]), len(result["Nodes"])) == (1, 0, 2)


@pytest.mark.parametrize(
    ("query", "status", "message"),
    [
        ("interval=0", 400, "invalid interval '0': give a number of seconds from 1 to 60"),
        ("interval=100", 400, "invalid interval '100': give a number of seconds from 1 to 60"),
        ('filters={"label":["a"]}', 400, "invalid filter 'label'; valid filters: id, node, service"),
        ('filters={"service":["nothing"]}', 404, "service nothing not found"),
    ],
)
async def test_bad_request_gets_an_error(session, cluster, query, status, message):
    async with session.get(f"http://host/pyswarm/stats?{query}") as response:
        assert (response.status, await response.json()) == (status, {"message": message})


async def test_service_names_are_refused_with_the_flag_nodes(pyswarm):
    refused = await pyswarm.run("stats", "--nodes", "web")
    assert refused.exit != 0
    assert "--nodes shows whole nodes: leave out the names of services" in refused.stderr


def test_lines_that_do_not_fit_on_the_terminal_are_counted():
    size = os.terminal_size((60, 10))
    shown = _screen([f"line {number}" for number in range(30)], size)
    assert "\x1b[Kline 7\n" in shown
    assert "line 8" not in shown
    assert "... 22 more lines; --no-stream shows all" in shown
    assert shown.count("\n") == 9
    assert "more" not in _screen(["one", "two"], size)


def test_each_line_takes_one_row_of_the_terminal():
    shown = _screen(["SERVICE   TASKS", "web"], os.terminal_size((10, 5)))
    assert shown == "\x1b[H\x1b[KSERVICE   \n\x1b[Kweb\n\x1b[J"


@pytest.fixture
async def routed(cluster, streams):
    """Give `web` two routes. The first one has had 200 requests."""
    (web,) = cluster.services.values()
    labels = route_labels([Route("shop.test", port=80), Route("shop.test", "/api", 80)])
    await cluster.write(lambda tx: tx.update(replace(web, spec=replace(web.spec, labels=labels))))
    status = RoutingStatus((RouteStatus(web.id, "shop.test/", RouteCounts(200, 1, 50, 0, 5.0)),))
    cluster.control._routing = lambda service_ids: status


async def test_routes_have_a_table_with_requests_errors_and_latency(pyswarm, cluster, routed):
    lines = (await pyswarm("stats", "--no-stream", "--routes")).lines
    assert [" ".join(line.split()) for line in lines] == [
        "ROUTE SERVICE REQUESTS/MIN 4XX 5XX MEAN LATENCY",
        "shop.test/ web 200 1 (0.5%) 50 (25.0%) 25 ms",
        "shop.test/api web 0 0 0 -",
    ]
    await cluster.run("db")
    assert (await pyswarm("stats", "--no-stream", "--routes", "--format", "{{.Route}}", "db")).lines == []
    assert "not found" in (await pyswarm.run("stats", "--routes", "nothing")).stderr


async def test_routes_follow_the_services_only_on_a_terminal(pyswarm, routed):
    assert len((await pyswarm("stats", "--no-stream")).lines) == 2
    async with pyswarm.on_a_terminal("stats") as terminal:
        await terminal.shows("50 (25.0%)")
        assert "MEM USAGE" in terminal.text
