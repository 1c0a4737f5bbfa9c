"""`pyswarm explain`, the list of all findings, the statuses of services, and the codes of errors."""

import asyncio
import json
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import Unavailable
from core.model import ContainerSpec, NodeState, NodeStatus, ServiceSpec, TaskSpec, TaskState
from core.model.status import NodeReport, ReportCode
from pyswarm.cli.output.progress import Console
from pyswarm.client.connection import Client
from pyswarm.client.deployment import outcome
from pyswarm.client.deployment.explanations import failure_reasons
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.errors import OperationFailed
from pyswarm.client.progress.stack import ServiceProgress
from pyswarm.dashboard.views.pages import read_page
from pyswarm.dashboard.views.parts import Context
from pyswarm.dashboard.views.problems import findings_path, problem_parts
from tests.support.commands.breakage import EXIT, NAME, PUBLISHED, dashboard, get, listening, on_node
from tests.support.data import dashboard_data
from tests.support.memory.memory_cluster import DESCRIPTION


async def test_explain_lists_the_problems_of_nodes_and_services_with_their_commands(world):
    assert (await world.pyswarm("explain")).stdout == "nothing needs attention\n"
    await world.cluster.add_node("w1")
    await world.change_node("w1", status=NodeStatus(NodeState.DOWN))
    await world.create()
    await world.fail(f"{EXIT} (3)", times=2, after=1)
    text, shown = (await world.pyswarm("explain")).stdout, (await world.pyswarm("explain", "--format=json")).stdout
    assert text.startswith("ERROR: node w1: node is down")
    assert f"ERROR: service {NAME}: 2 tasks failed" in text
    of_node, of_service = json.loads(shown)
    assert (of_node["Subject"]["Type"], of_node["Code"]) == ("node", "node")
    assert of_service["Subject"] == {"Type": "service", "Name": NAME, "ID": world.service.id}
    assert (of_service["Code"], of_service["Command"]) == ("failures", f"pyswarm service logs {NAME}")
    assert of_service["Remedy"] == f"read the tasks' output: {of_service['Command']}"
    assert "| cannot reach db" in of_service["Details"]


@pytest.mark.parametrize(("cause", "remedy"), [("no engine", "systemctl status"), ("heartbeat failure", "reconnect")])
async def test_remedy_for_a_down_node_depends_on_whether_it_is_connected(world, cause: str, remedy: str):
    described = replace(DESCRIPTION, hostname="vm", engine_error="no engine")
    await on_node(status=NodeStatus(NodeState.DOWN, cause), description=described)(world)
    for command in (["explain"], ["service", "explain", NAME]):
        assert remedy in (await world.pyswarm(*command)).stdout


async def test_filters_select_findings_and_refuse_unknown_values(world, session):
    await world.create("--replicas", "0")
    await world.cluster.add_node("w1")
    await world.change_node("w1", status=NodeStatus(NodeState.DOWN))

    async def codes(**filters: list[str]) -> list[str]:
        return [item["Code"] for item in await get(session, "/pyswarm/findings", filters=json.dumps(filters))]

    assert await codes() == ["node", "replicas"]
    assert await codes(stack=["shop"]) == await codes(service=[NAME]) == await codes(severity=["note"]) == ["replicas"]
    assert await codes(subject=["node"]) == await codes(code=["node"]) == ["node"]
    assert await codes(stack=["other"]) == []
    for wrong, text in (("code=nope", "valid values: placement"), ("service=nope", "service nope not found")):
        assert text in (await world.pyswarm.run("explain", "--filter", wrong)).stderr


async def test_dashboard_shows_the_problem_of_the_last_of_many_services(world, session):
    for number in range(40):
        spec = ServiceSpec(f"a{number}", task=TaskSpec(ContainerSpec(image="app")), replicas=0)
        await world.cluster.control.create_service(spec, str(number).encode())
    await listening(("127.0.0.1", 80))(world)
    assert "listens only at 127.0.0.1" in await dashboard(session, world)


@pytest.mark.parametrize("error", [TimeoutError(), Unavailable("no connection")], ids=["timeout", "error"])
async def test_status_says_which_services_were_not_inspected(world, session, error: Exception):
    await world.create()
    await world.create(name="shop_db")
    assert "nothing needs attention" in (await world.pyswarm("status")).stdout
    world.facts = error
    text = "the health checks and ports of 2 services were not inspected (shop_db, shop_web)"
    for command in (["status"], ["explain"], ["explain", "--filter", "code=health"]):
        shown = (await world.pyswarm(*command)).stdout
        assert text in shown
        assert "nothing needs attention" not in shown
    assert text in await dashboard(session, world, kind="text")
    status = json.loads((await world.pyswarm("status", "--format=json")).stdout)
    assert (status["Findings"], status["NotInspected"]) == ([], ["shop_db", NAME])
    explained = await world.pyswarm("explain", "--format=json")
    assert json.loads(explained.stdout) == []
    assert text in explained.stderr
    assert await get(session, "/pyswarm/findings", filters=json.dumps({"severity": ["warning"]})) == []


def test_dashboard_says_that_it_cannot_read_the_problems():
    cluster = dashboard_data.cluster([], [], [])
    page = read_page("/")
    cluster.failures[findings_path(page)] = "the cluster has no leader"
    (part,) = problem_parts(Context(page, cluster, 0))
    assert part["text"] == "The present problems cannot be read: the cluster has no leader"


@pytest.mark.parametrize("fails_again", [False, True])
async def test_deployment_waits_to_see_whether_earlier_failures_are_over(world, socket_path, fails_again: bool):
    await world.create()
    await world.fail(f"{EXIT} (1)", times=2, after=100)
    world.wait(86)
    loop = asyncio.get_running_loop()

    async def go_on() -> None:
        if fails_again:
            world.limit = TaskState.READY
            await world.fail(f"{EXIT} (2)")
        world.wait(100)

    reporter = Console()
    reporter.start_progress = lambda: lambda _: asyncio.run_coroutine_threadsafe(go_on(), loop).result()
    client = Client(f"unix://{socket_path}")
    waiting = asyncio.to_thread(outcome.await_outcome, client, "shop", [NAME], 60 * SECOND, reporter, [NAME])
    if fails_again:
        with pytest.raises(OperationFailed, match=r"did not come up:\n.*3 tasks failed"):
            await waiting
    else:
        assert not (await waiting)[NAME].problems


async def test_closed_udp_port_does_not_go_with_converged(world):
    report = NodeReport(ReportCode.DATA_PATH, "packets from vm do not reach UDP port 4789 of w1")
    description = replace(DESCRIPTION, hostname="vm", network_problems=(report.message,), reports=(report,))
    await on_node(*PUBLISHED, description=description)(world)
    scaled = await world.pyswarm("service", "scale", f"{NAME}=1")
    assert scaled.lines[-1] == f"verify: Service {NAME} is up to date, but it needs attention"
    assert "converged" not in scaled.stdout
    assert report.message in scaled.stderr


async def test_status_has_counts_phase_and_cause(world, session):
    await world.create("--replicas", "2", "--constraint", "node.labels.zone==a")
    (status,) = await get(session, "/pyswarm/status", filters=json.dumps({"stack": ["shop"]}))
    assert (status["Phase"], status["Running"], status["Desired"]) == ("starting", 0, 2)
    assert status["Cause"]["Code"] == "placement"


async def test_failed_deployment_does_not_list_earlier_crashes_of_a_service_that_runs(world, socket_path):
    await world.create()
    await world.fail(f"{EXIT} (1)", times=2, after=100)
    await world.create("--restart-condition", "none", name="shop_other")
    (task,) = (task for task in world.cluster.tasks.values() if task.service_name == "shop_other")
    await world.cluster.write(lambda tx: world._end(tx, task, TaskState.FAILED, f"{EXIT} (9)"))
    client, services = Client(f"unix://{socket_path}"), [ServiceProgress(NAME), ServiceProgress("shop_other")]

    def reasons() -> str:
        found = with_statuses(client, client.get("/services"))
        for progress in services:
            progress.line(*found[progress.name], now=0)
        return "\n".join(failure_reasons(client, services))

    text = await asyncio.to_thread(reasons)
    assert f"{EXIT} (9)" in text
    assert NAME not in text


@pytest.mark.parametrize("command", ["ps", "inspect", "logs", "explain"])
async def test_key_with_a_dot_suggests_the_name_of_its_service(world, command: str):
    await world.create(name="shop_shop-db")
    assert "did you mean shop_shop-db?" in (await world.pyswarm.run("service", command, "shop_shop.db")).stderr


@pytest.mark.parametrize("line", ["service logs db", "exec db ls"])
async def test_key_without_its_stack_suggests_the_name_of_its_service(world, line: str):
    await world.create(name="bookshop_db")
    assert "did you mean bookshop_db?" in (await world.pyswarm.run(*line.split())).stderr


@pytest.mark.parametrize("line", ["exec {} ls", "service rm {}", "service scale {}=0", "service explain {}"])
async def test_key_without_its_stack_is_not_taken_for_the_start_of_an_id(world, session, line: str):
    await world.create()
    key = (await get(session, f"/services/{NAME}"))["ID"][:6]
    assert (await get(session, f"/services/{key}"))["Spec"]["Name"] == NAME
    await world.create(name=f"bookshop_{key}")
    assert f"did you mean bookshop_{key}?" in (await world.pyswarm.run(*line.format(key).split())).stderr


async def test_errors_have_a_code_beside_dockers_message(world, session):
    await world.create()
    spec = (await get(session, f"/services/{NAME}"))["Spec"]
    async with session.post(f"http://socket/services/{NAME}/update?version=1", json=spec) as stale:
        assert stale.headers["Pyswarm-Error-Code"] == "out-of-sequence"
        assert await stale.json() == {"message": "rpc error: code = Unknown desc = update out of sequence"}
    async with session.get("http://socket/services/nope") as missing:
        assert missing.headers["Pyswarm-Error-Code"] == "not-found"
    job = {
        **spec,
        "Mode": {"GlobalJob": {}},
        "UpdateConfig": None,
        "Labels": {"pyswarm.route.1.host": "a.test", "pyswarm.route.1.port": "80"},
    }
    async with session.post(
        "http://socket/pyswarm/routes/check", json={"Services": [{**job, "RollbackConfig": None}]}
    ) as refused:
        assert refused.headers.get("Pyswarm-Error-Service") == NAME, await refused.text()
