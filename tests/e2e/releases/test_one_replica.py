"""A server with one replica never runs twice, and its route holds the requests. The files have no order."""

from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.engine_log import recording
from tests.support.lab.shop import SERVE, Shop, cgi, script, web
from tests.support.lab.volumes import node_of

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
SHORT_WATCH = {"update_config": {"monitor": "2s"}}
PROXY = cgi('body=$(wget -qO- http://app/) && echo Status: 200 OK || echo Status: 502 X; echo; echo "$body"')


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "shop")


def test_update_revert_restart_and_drain_fail_no_request(cluster: Cluster, shop: Shop, tmp_path: Path) -> None:
    with recording(cluster, tmp_path) as log:
        shop.deploy({"web": web("1", init=True, deploy=SHORT_WATCH)})
        with shop.requests() as requests:
            output = shop.deploy({"web": web("2", f"sleep 2; {SERVE}", init=True, deploy=SHORT_WATCH)})
            assert "shop_web: stop-first, because it has one replica" in output
            assert "was reverted" in shop.deploy({"web": web("3", "sleep 1; exit 3")}, exit_code=1)
            shop.run("restart", "shop")
            home = node_of(cluster, "shop_web")
            started = len(log.of("shop_web"))
            cluster.pyswarm("m1", "node", "update", "--availability=drain", home)
            log.wait_for("shop_web", started + 1)
            requests.wait_for("2")
            cluster.pyswarm("m1", "node", "update", "--availability=active", home)
        containers = log.of("shop_web")
    assert (requests.failures, requests.sequence) == ([], ["1", "2"])
    assert containers[-1].host != home
    assert [str(new) for old, new in pairwise(containers) if old.runs_at(new.started)] == []


def test_gap_of_a_backend_reverts_nothing_but_its_errors_do(shop: Shop) -> None:
    def services(version: str, text: str) -> dict:
        app = script(text, environment={"VERSION": version}, expose=[80], init=True)
        return {"web": web("proxy", PROXY, init=True), "app": app}

    shop.deploy(services("1", SERVE))
    with shop.requests() as requests:
        requests.wait_for("1")
        shop.deploy(services("2", f"sleep 5; {SERVE}"))
        requests.wait_for("2")
        assert "was reverted" in shop.deploy(services("3", cgi("echo Status: 500 X; echo")), exit_code=1)
        requests.wait_for("2")
