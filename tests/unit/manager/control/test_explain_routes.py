"""The findings about routes."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Certificate, Node, PortError, Router, RouterSpec, Service, Task, TaskState, TaskStatus
from core.model.requests import Regression
from core.model.router_messages import HOLD_ERROR, RouteError
from core.model.traffic import NO_REPORTS, RouteCounts, RouteStatus, RoutingStatus
from core.settings.routes import route_labels
from core.settings.stops import StopReason
from manager.diagnosis import Code, Finding, RouteCheck, Severity
from manager.diagnosis.containers import with_facts
from manager.diagnosis.route_check import answers, url_of
from proto.streams_pb2 import ContainerFacts, ListeningSocket
from tests.support.memory.route_world import DAY, SHOP, RouteWorld

ERROR, WARNING, PROGRESS, NOTE = Severity
UNISSUED = {"chain": b"", "names": (), "not_after": 0}


@pytest.fixture
async def world() -> RouteWorld:
    world = RouteWorld()
    await world.start()
    return world


def found(world: RouteWorld, routing: RoutingStatus = NO_REPORTS, service: str = "web") -> list[Finding]:
    return RouteCheck(world.store, routing, world.clock.now()).of_service(world.store.service(service))


def conclusion(findings: list[Finding]) -> tuple[Severity, str, bool]:
    return findings[0].severity, findings[0].message, answers(findings)


def refusing(*task_ids: str) -> RoutingStatus:
    return RoutingStatus((RouteStatus("web", SHOP.key, refusing=task_ids),))


def facts(*sockets: tuple[str, int], seconds: int = 60, has_check: bool = False) -> ContainerFacts:
    listening = [ListeningSocket(address=address, port=port) for address, port in sockets]
    test = ["CMD", "true"] if has_check else []
    return ContainerFacts(has_sockets=True, sockets=listening, run_time=seconds * SECOND, health_test=test)


async def set_state(world: RouteWorld, state: TaskState, *task_ids: str, err: str = "") -> None:
    for task_id in task_ids:
        task = replace(world.store.task(task_id), status=TaskStatus(world.clock.now(), state, err=err))
        await world.change(lambda tx, task=task: tx.delete(Task, task.id))  # a state cannot go back
        await world.add(task)


async def test_working_route_answers(world: RouteWorld) -> None:
    assert conclusion(found(world)) == (NOTE, "https://shop.test/ leads to port 8000 of 2 tasks", True)
    assert found(world)[0] in await world.control.service_findings("web")


@pytest.mark.parametrize(
    ("requests", "errors", "latest_errors", "seconds", "is_named"),
    [
        (6, 6, 2, 20, True),
        (9, 6, 2, 20, True),
        (12, 6, 2, 20, False),
        (2, 2, 2, 20, False),
        (6, 6, 2, 10, False),
        (9, 6, 0, 20, False),
    ],
)
async def test_route_is_named_while_most_requests_fail(world, requests, errors, latest_errors, seconds, is_named):
    recent, latest = RouteCounts(requests, server_errors=errors), RouteCounts(2, server_errors=latest_errors)
    routing = RoutingStatus((RouteStatus("web", SHOP.key, recent, latest=latest),))
    check = RouteCheck(world.store, routing, world.clock.now() + seconds * SECOND)
    first = check.of_service(world.store.service("web"))[0]
    assert (first.code is Code.FAILING_REQUESTS) == is_named
    assert ("`protocol: https`" in first.advice) == (is_named and errors == requests)


async def test_route_does_not_answer_before_the_routers_have_confirmed_it(world: RouteWorld) -> None:
    (finding,) = found(world, RoutingStatus(pending=("web",)))
    assert (finding.severity, finding.is_undecided) == (PROGRESS, True)


@pytest.mark.parametrize(
    ("settings", "tls", "url"),
    [
        ({"https_port": 8443}, "auto", "https://shop.test:8443/"),
        ({"https_port": 8443}, "off", "http://shop.test/"),
        ({"http_port": 443, "tls": False}, "auto", "http://shop.test:443/"),
    ],
)
async def test_url_has_the_scheme_and_port_of_the_router(world: RouteWorld, settings: dict, tls: str, url: str) -> None:
    await world.edit(Router, "router", spec=RouterSpec(**settings))
    assert url_of(world.store, replace(SHOP, tls=tls)) == url


async def test_route_without_tls_needs_no_certificate(world: RouteWorld) -> None:
    await world.add_certificate(SHOP.host, **UNISSUED)
    assert conclusion(found(world)) == (PROGRESS, "the certificate for shop.test has not been issued yet", False)
    await world.edit_web(labels=route_labels([replace(SHOP, tls="off")]))
    assert answers(found(world))


@pytest.mark.parametrize(("is_blocked", "severity"), [(True, ERROR), (False, PROGRESS)])
async def test_wait_for_a_certificate_ends_if_only_the_user_can_help(
    world: RouteWorld, is_blocked: bool, severity: Severity
) -> None:
    await world.add_certificate(SHOP.host, **UNISSUED, error="no A record", is_blocked=is_blocked)
    assert conclusion(found(world)) == (severity, "no certificate for shop.test: no A record", False)
    assert found(world)[0].is_undecided != is_blocked


async def test_route_answers_without_the_certificate_of_a_name_that_redirects(world: RouteWorld) -> None:
    await world.edit_web(labels=route_labels([replace(SHOP, redirects=("www.shop.test",))]))
    await world.add_certificate("www.shop.test", **UNISSUED, error="no A record", is_blocked=True)
    assert conclusion(found(world)) == (WARNING, "no certificate for www.shop.test: no A record", True)


@pytest.mark.parametrize(
    ("lifetime", "age", "expected"),
    [
        (90, 75, (NOTE, "https://shop.test/ leads to port 8000 of 2 tasks", True)),
        (90, 80, (WARNING, "the certificate for shop.test expires in 10 days", True)),
        (90, 93, (ERROR, "the certificate for shop.test expired 3 days ago", False)),
        (6, 4, (NOTE, "https://shop.test/ leads to port 8000 of 2 tasks", True)),
        (6, 5.5, (WARNING, "the certificate for shop.test expires in 12 hours", True)),
    ],
)
async def test_expiry_is_announced(world: RouteWorld, lifetime: int, age: float, expected: tuple) -> None:
    await world.add_certificate(SHOP.host, not_after=world.clock.now() + lifetime * DAY)
    world.clock.advance(int(age * DAY))
    assert conclusion(found(world)) == expected


async def test_failing_renewal_is_a_warning_with_its_cause(world: RouteWorld) -> None:
    await world.add_certificate(SHOP.host, error="no A record", is_blocked=True)
    assert conclusion(found(world)) == (
        WARNING,
        "the certificate for shop.test is valid for 90 days, but cannot be renewed",
        True,
    )
    assert found(world)[0].remedy == "no A record"


async def test_missing_tasks_are_an_error_unless_they_are_starting_or_not_wanted(world: RouteWorld) -> None:
    message = "web has no healthy task, so its routes respond with the status 503"
    await set_state(world, TaskState.STARTING, "t1", "t2")
    assert conclusion(found(world)) == (PROGRESS, "web has no healthy task yet", False)
    await set_state(world, TaskState.FAILED, "t1", "t2", err="task: non-zero exit (1)")
    assert conclusion(found(world)) == (ERROR, message, False)
    await world.edit_web(replicas=0)
    assert conclusion(found(world)) == (NOTE, message, False)


async def test_missing_task_after_a_planned_stop_names_the_wait_of_each_route(world: RouteWorld) -> None:
    def messages() -> dict[str, str]:
        return {item.route.path: item.message for item in found(world) if item.code is Code.NO_SERVERS}

    at_once = "web has no healthy task, so its routes respond with the status 503"
    held = "web has no healthy task after a planned stop: the routers hold its requests for up to 30s, and then respond"
    await world.edit_web(labels=route_labels([SHOP, replace(SHOP, path="/api", hold=0)]), replicas=1)
    await world.change(lambda tx: tx.delete(Task, "t2"))
    ended = TaskStatus(state=TaskState.SHUTDOWN, started_at=1)
    await world.edit(Task, "t1", status=ended, desired_state=TaskState.SHUTDOWN, stop_reason=StopReason.UPDATE)
    await world.add_task("next", world.store.service("web"), slot=1)
    await set_state(world, TaskState.PENDING, "next", err="no suitable node")
    assert messages() == {"/": f"{held} with the status 503", "/api": at_once}

    await world.edit(Node, "id-w1", route_errors=(RouteError(HOLD_ERROR, "no Lua"),))
    assert messages() == {"/": at_once}


async def test_routes_share_a_finding_about_their_service(world: RouteWorld) -> None:
    await world.edit_web(labels=route_labels([SHOP, replace(SHOP, path="/api")]))
    await set_state(world, TaskState.STARTING, "t1", "t2")
    assert len(found(world)) == 1


@pytest.mark.parametrize(("tasks", "severity"), [(("t2",), WARNING), (("t1", "t2"), ERROR)])
async def test_tasks_that_refuse_connections_are_counted(world: RouteWorld, tasks: tuple, severity: Severity) -> None:
    message = f"https://shop.test/ leads to port 8000, but the routers cannot connect to it in {len(tasks)} of 2 tasks"
    findings = found(world, refusing(*tasks))
    assert conclusion(findings) == (severity, message, severity is WARNING)
    assert (findings[0].task.id, findings[0].is_undecided) == (tasks[0], True)
    world.clock.advance(30 * SECOND)
    assert not found(world, refusing(*tasks))[0].is_undecided


@pytest.mark.parametrize("routing", [NO_REPORTS, refusing("t1", "t2")], ids=["unnoticed", "refused"])
@pytest.mark.parametrize(
    ("given", "severity", "is_undecided", "end"),
    [
        (facts(("0.0.0.0", 80), ("::", 81)), ERROR, False, "nothing in the task listens; it listens on 80, 81"),
        (facts(("127.0.0.1", 8000)), ERROR, False, "the task listens only at 127.0.0.1"),
        (facts(("0.0.0.0", 80), seconds=1), WARNING, True, "it listens on 80"),
        (facts(seconds=1), WARNING, True, "nothing in the task listens"),
    ],
    ids=["other ports", "loopback", "new task", "no socket"],
)
async def test_wrong_port_is_explained_with_the_sockets_of_a_task(
    world: RouteWorld, routing: RoutingStatus, given: ContainerFacts, severity: Severity, is_undecided: bool, end: str
) -> None:
    (finding,) = with_facts(found(world, routing)[0], given)
    assert (finding.code, finding.severity, finding.is_undecided) == (Code.NOT_LISTENING, severity, is_undecided)
    assert finding.message.startswith("https://shop.test/ leads to port 8000, on which")
    assert finding.message.endswith(end)


async def test_open_port_confirms_a_route_but_does_not_hide_failed_connections(world: RouteWorld) -> None:
    assert answers(with_facts(found(world)[0], facts(("::", 8000))))
    refused = found(world, refusing("t1", "t2"))[0]
    assert with_facts(refused, facts(("::", 8000), seconds=1))[0].severity is PROGRESS
    (finding,) = with_facts(refused, facts(("::", 8000)))
    assert (finding.severity, "the task listens on this port" in finding.remedy) == (ERROR, True)


async def test_router_that_starts_is_awaited_and_one_that_fails_is_an_error(world: RouteWorld) -> None:
    await set_state(world, TaskState.STARTING, "r1")
    assert conclusion(found(world)) == (PROGRESS, "no router runs yet", False)
    await set_state(world, TaskState.REJECTED, "r1", err="image haproxy cannot be pulled")
    severity, message, _ = conclusion(found(world))
    assert (severity, message.startswith("no router runs: "), "cannot be pulled" in message) == (ERROR, True, True)


async def test_remedies_for_the_router_do_not_change_its_service(world: RouteWorld) -> None:
    await set_state(world, TaskState.REJECTED, "r1", err="image haproxy cannot be pulled")
    await world.edit(Node, "id-w2", port_errors=(PortError(443, "port 443 is in use"),))
    remedies = [item.advice for item in await world.control.service_findings("router") if item.remedy]
    assert len(remedies) > 1
    assert [text for text in remedies if "pyswarm router update" not in text] == []


async def test_missing_image_of_the_router_is_awaited_until_it_has_failed(world: RouteWorld) -> None:
    await world.change(lambda tx: [tx.delete(Task, "r1"), tx.delete(Service, "router")])
    await world.edit(Router, "router", spec=RouterSpec())
    assert conclusion(found(world)) == (PROGRESS, "no router runs yet: the leader is making the router's image", False)
    await world.edit(Router, "router", image_error="install haproxy")
    assert conclusion(found(world)) == (ERROR, "no router runs: install haproxy", False)


async def test_taken_port_is_an_error_only_if_no_node_serves_it(world: RouteWorld) -> None:
    errors = (PortError(published_port=443, message="port 443 is in use"),)
    await world.edit(Node, "id-w2", port_errors=errors)
    assert conclusion(found(world)) == (
        WARNING,
        "1 of 2 nodes cannot serve the router's ports: w2: port 443 is in use",
        True,
    )
    await world.edit(Node, "id-w1", port_errors=errors)
    assert conclusion(found(world))[::2] == (ERROR, False)


@pytest.mark.parametrize("subject", ["its configuration", "the routes of web", "the certificate for shop.test", ""])
async def test_errors_of_routers_concern_only_the_routes_that_they_name(world: RouteWorld, subject: str) -> None:
    certificate = world.store.named(Certificate, SHOP.host).id
    ids = {"its configuration": "", "the routes of web": "web", "the certificate for shop.test": certificate}
    await world.edit(Node, "id-w1", route_errors=(RouteError(ids.get(subject, "other"), "bad"),))
    expected = (ERROR, f"the router on w1 cannot apply {subject}: bad", False)
    assert conclusion(found(world)) == expected if subject else answers(found(world))


async def test_labels_that_an_earlier_version_has_stored_are_explained(world: RouteWorld) -> None:
    await world.add_service("copy", SHOP)
    message = "https://shop.test/ is not served, because a route of service web has its host name"
    assert conclusion(found(world, service="copy")) == (ERROR, message, False)
    await world.edit_web(labels=route_labels([SHOP]) | {"pyswarm.route.2.host": "a b"})
    severity, message, is_answering = conclusion(found(world))
    assert (severity, is_answering) == (WARNING, True)
    assert message.startswith("a route is ignored: labels pyswarm.route.2.*: invalid host name")


async def test_hanging_route_and_outlier_are_named(world: RouteWorld) -> None:
    task = next(iter(world.store.tasks_of_service("web")))
    status = RouteStatus("web", SHOP.key, outliers=(task.id,), outage=Regression(failed=30, requests=31))
    check = RouteCheck(world.store, RoutingStatus((status,)), world.clock.now() + 20 * SECOND)
    problems = {item.code: item for item in check.of_service(world.store.service("web")) if item.is_problem}
    assert problems[Code.OUTLIER].task == task
    assert problems[Code.FAILING_REQUESTS].message == "30 of 31 recent requests to https://shop.test/ got no response"
