"""Releases of busybox servers that behave like real programs, under visitors, with both versions of HAProxy.

`-rP` shows the commands, and what the visitors got.
"""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import pytest

from core.settings.releases import ACTIVE
from core.settings.routes import ROUTER_NAME
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.newer_haproxy import HAPROXY_3_IMAGE, use_haproxy_3
from tests.support.lab.shop import HOST, Shop, cgi, script, switching
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

PAGE = "/shop/"
FORMS = ("/orders/", "/cart/", "/account/")
WORKS, BROKEN = "echo; echo $VERSION", "echo Status: 500 X; echo"
FEW = 100
"""Visitors leave after so many failures, which must suffice for a revert. A slow machine only spreads them out."""
DATA: dict[str, Any] = {"volumes": {"data": {}}}
_PAUSE = 0.1
_LONGEST_WAIT = 300


class Visitor:
    """Repeats a request up to ten times a second. `path` may start with a method, as in `POST /orders/`."""

    def __init__(self, shop: Shop, path: str = PAGE) -> None:
        self.bodies: Counter[str] = Counter()
        self.failures: Counter[str] = Counter()
        """By their status or exception."""
        self.stopped = threading.Event()
        self._address = shop.cluster.host("m1").address
        method, _, self._path = path.rpartition(" ")
        self._method = method or "GET"

    def request(self) -> None:
        connection = HTTPConnection(self._address, timeout=_LONGEST_WAIT)
        try:
            connection.request(self._method, self._path, b"x" if self._method == "POST" else None, {"Host": HOST})
            response = connection.getresponse()
            body = response.read().decode().strip()
            if response.status == 200:
                self.bodies[body] += 1
            else:
                self.failures[str(response.status)] += 1
        except (OSError, HTTPException) as error:
            self.failures[repr(error)] += 1
        finally:
            connection.close()

    def run(self, most_failures: float) -> None:
        while not self.stopped.wait(_PAUSE) and self.failures.total() < most_failures:
            self.request()

    def wait_for(self, body: str, count: int = 20) -> None:
        wanted = self.bodies[body] + count
        wait_for(f"responses with {body!r}", lambda: self.bodies[body] >= wanted, _LONGEST_WAIT)


@contextmanager
def visiting(shop: Shop, path: str = PAGE, most_failures: float = float("inf")) -> Iterator[Visitor]:
    visitor = Visitor(shop, path)
    thread = threading.Thread(target=visitor.run, args=(most_failures,), daemon=True)
    thread.start()
    try:
        yield visitor
    finally:
        visitor.stopped.set()
        thread.join()
        print(f"{path}: responses {dict(visitor.bodies)}, failures {dict(visitor.failures)}")


def site(version: str, commands: str = WORKS, start: str = "true", **keys: Any) -> dict[str, Any]:
    """Return a service that runs `start`, and then `commands` for each request to `PAGE` and `FORMS`.

    `/` always works, so the readiness check passes. `route` has further keys of the route. Without a volume, it
    starts first.
    """
    folders = " ".join(f"/www{path}" for path in (PAGE, *FORMS))
    route = {"host": HOST, "port": 80, "tls": "off", **keys.pop("route", {})}
    text = f"mkdir -p {folders}; echo home > /www/index.html; {start}; {cgi(commands)}"
    service = script(text, environment={"VERSION": version}, init=True, **{"x-routes": [route]}, **keys)
    return service if "volumes" in keys else switching(service)


@pytest.fixture(scope="module", params=["haproxy2", "haproxy3"])
def cluster(request) -> Iterator[Cluster]:
    with new_hosts(1, 1) as cluster:
        cluster.form()
        if request.param == "haproxy3":
            use_haproxy_3(cluster)
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path, request) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    images = {task["Spec"]["ContainerSpec"]["Image"] for task in cluster.running(ROUTER_NAME)}
    shop.run("rm", "--volumes", "shop")
    assert (images == {HAPROXY_3_IMAGE}) == (request.node.callspec.params["cluster"] == "haproxy3")


def result(shop: Shop) -> tuple[str, str]:
    """Wait for the end of the last release. Return its state, and the code of its cause."""
    wait_for("the release ends", lambda: shop.releases()[0]["State"] not in ACTIVE, _LONGEST_WAIT)
    release = shop.releases()[0]
    return release["State"], (release.get("Cause") or {}).get("Code", "")


def test_broken_version_gets_no_visitor_while_an_added_worker_has_no_node(shop: Shop) -> None:
    worker = script("exec sleep 3600", deploy={"placement": {"constraints": ["node.labels.dsik==ssd"]}})
    shop.deploy({"web": site("1")})
    tasks = shop.running()
    with visiting(shop) as visitor:
        visitor.wait_for("1", 50)
        shop.deploy({"web": site("2", BROKEN), "worker": worker}, "--detach")
        wait_for("the new version is ready", lambda: shop.running() - tasks)
        visitor.wait_for("1", FEW)
        assert "dsik==ssd" in shop.cluster.pyswarm("m1", "explain", check=False)
    assert (shop.releases()[0]["State"], visitor.failures) == ("running", {})


def test_broken_version_is_reverted_beside_an_added_worker_that_crashes(shop: Shop) -> None:
    shop.deploy({"web": site("1")})
    tasks = shop.running()
    with visiting(shop, most_failures=FEW) as visitor:
        visitor.wait_for("1", 50)
        shop.deploy({"web": site("2", BROKEN), "worker": script("exit 1")}, exit_code=1)
    assert result(shop) in (("reverted", "errors"), ("reverted", "task-failed"))
    assert shop.running() == tasks


def test_broken_version_in_careful_batches_is_reverted_before_it_has_replaced_all_replicas(shop: Shop) -> None:
    """The router avoids the first broken tasks and retries each of them, so the errors come in several bursts."""
    careful = {"replicas": 6, "update_config": {"parallelism": 1, "delay": "30s"}}
    shop.deploy({"web": site("1", deploy=careful)})
    tasks = shop.running()
    with visiting(shop, most_failures=2 * FEW) as visitor:
        visitor.wait_for("1", 50)
        shop.deploy({"web": site("2", BROKEN, deploy=careful)}, exit_code=1)
    assert (result(shop), list(visitor.failures)) == (("reverted", "errors"), ["500"])
    assert shop.running() & tasks


def test_four_errors_of_the_last_visitor_do_not_excuse_a_broken_version(shop: Shop) -> None:
    shop.deploy({"web": site("1", f'[ "$QUERY_STRING" ] && echo Status: 500 X; {WORKS}')})
    with visiting(shop) as visitor:
        visitor.wait_for("1", 50)
    working, failing = Visitor(shop, "POST /orders/"), Visitor(shop, "POST /orders/?coupon")
    for last in [working] * 5 + [failing] * 4:
        time.sleep(1)  # the baseline counts the seconds with errors
        last.request()
    assert (working.bodies, failing.failures) == ({"1": 5}, {"500": 4})
    # Nobody visits the old version again, because its successes would displace the errors.
    shop.deploy({"web": site("2", BROKEN, deploy={"update_config": {"monitor": "2m"}})}, "--until-live")
    with visiting(shop, most_failures=FEW):
        assert result(shop) == ("reverted", "errors")


def replaying(version: str, replay: str, **route: str) -> dict[str, Any]:
    """Return a server like Prometheus. If it has data, it gives 503 until the command `replay` has ended."""
    start = f"([ -e /data/starts ] && {replay}; echo $VERSION >> /data/starts; touch /ready) & true"
    commands = f"[ -e /ready ] || echo Status: 503 X; {WORKS}"
    return {"web": site(version, commands, start, volumes=["data:/data"], route=route)}


def test_server_that_gives_503_while_it_replays_its_log_is_kept_and_a_check_hides_that(shop: Shop) -> None:
    shop.deploy(replaying("1", "true"), **DATA)
    with visiting(shop) as visitor:
        visitor.wait_for("1", 50)
        shop.deploy(replaying("2", "until [ -e /replayed ]; do sleep 1; done"), "--detach", **DATA)
        wait_for("many requests have failed", lambda: visitor.failures["503"] > 4 * FEW, _LONGEST_WAIT)
        assert shop.releases()[0]["State"] == "running"
        shop.cluster.pyswarm("m1", "exec", "shop_web", "touch", "/replayed")
        visitor.wait_for("2")
        assert (result(shop), list(visitor.failures)) == (("succeeded", ""), ["503"])
    with visiting(shop) as visitor:
        shop.deploy(replaying("3", "sleep 25", check=PAGE, hold="5m"), **DATA)
        visitor.wait_for("3")
    assert not visitor.failures
    assert shop.cluster.pyswarm("m1", "exec", "shop_web", "cat", "/data/starts").split() == ["1", "2", "3"]


def test_good_version_is_kept_while_open_tabs_post_to_the_old_one(shop: Shop) -> None:
    """Next.js responds with 404 to the server actions of an earlier build."""
    actions = f'[ $REQUEST_METHOD = GET -o "$QUERY_STRING" = $VERSION ] || echo Status: 404 X; {WORKS}'
    shop.deploy({"web": site("1", actions)})
    with ExitStack() as stack:
        tabs = [stack.enter_context(visiting(shop, f"POST {path}?1")) for path in FORMS]
        for tab in tabs:
            tab.wait_for("1")
        shop.deploy({"web": site("2", actions)})
    assert (result(shop), [list(tab.failures) for tab in tabs]) == (("succeeded", ""), [["404"]] * 3)
    assert "became worse" not in shop.cluster.pyswarm("m1", "explain")


def test_update_of_a_server_with_a_volume_fails_no_request(shop: Shop) -> None:
    def services(version: str) -> dict[str, Any]:
        return {"web": site(version, start="sleep 3", volumes=["data:/data"], route={"hold": "5m"})}

    shop.deploy(services("1"), **DATA)
    with visiting(shop) as reader, visiting(shop, "POST /orders/") as writer:
        reader.wait_for("1")
        shop.deploy(services("2"), **DATA)
        for visitor in (reader, writer):
            visitor.wait_for("2")
    assert not reader.failures + writer.failures
    assert shop.releases()[0]["Evidence"]["Held"] >= 2


def test_short_event_streams_finish_in_a_switch(shop: Shop) -> None:
    """Gradio returns the result of each job in such a stream."""
    job = "echo Content-Type: text/event-stream; echo; echo data: started; echo; sleep 4; echo data: $VERSION; echo"
    old, new = (f"data: started\n\ndata: {version}" for version in "12")
    shop.deploy({"web": site("1", job)})
    with ExitStack() as stack:
        clients = [stack.enter_context(visiting(shop)) for _ in range(3)]
        clients[0].wait_for(old, 1)
        assert "shop_web: switch" in shop.deploy({"web": site("2", job)})
        for client in clients:
            client.wait_for(new, 1)
    assert [(set(client.bodies), client.failures) for client in clients] == [({old, new}, {})] * 3


@pytest.mark.parametrize("cluster", ["haproxy2"], indirect=True)
def test_advice_to_add_a_replica_names_its_condition(shop: Shop) -> None:
    shop.cluster.pyswarm("m1", "node", "update", "--availability=pause", "m1")
    shop.deploy({"web": site("1")}, "--detach")
    wait_for("the task runs on the worker", shop.running)
    shop.cluster.pyswarm("m1", "node", "update", "--availability=active", "m1")
    assert result(shop) == ("succeeded", "")
    output = shop.cluster.pyswarm("m1", "status", check=False)
    print(output)
    assert ("service scale shop_web=2" in output, "`sticky: true`" in output) == (True, True)
