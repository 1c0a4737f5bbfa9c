"""Updates of a Prometheus that gives 503 for longer than the watch, while it replays its write-ahead log."""

import json
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.e2e.gallery.programs import PROMETHEUS, cluster_with, prometheus
from tests.e2e.gallery.shop_visits import send, visits
from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import Shop, script
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

_SERIES = 200_000
_FAST, _SLOW = 1.0, 0.04
"""Limits in CPUs. The small one makes the replay of a small log slow."""
_EXPORTER = script(f"mkdir /www; seq {_SERIES} | sed 's/.*/orders{{id=\"&\"}} 1/' >/www/metrics; exec httpd -f -h /www")
_LAST_SERIES = f'count_over_time(orders{{id="{_SERIES}"}}[1h])'


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with cluster_with(PROMETHEUS) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "--detach=false", "--volumes", "shop")


def deploy(shop: Shop, service: dict, exit_code: int = 0) -> str:
    return shop.deploy({"web": service, "exporter": _EXPORTER}, exit_code=exit_code, volumes={"data": None})


def has_data(shop: Shop) -> bool:
    """Return whether a query finds the last series of the log."""
    response = send(shop, "GET", f"/api/v1/query?query={quote(_LAST_SERIES)}")
    return response.status == 200 and bool(json.loads(response.body)["data"]["result"])


@pytest.mark.parametrize(
    ("route", "waiting"),
    [({}, "so the watch waits for more"), ({"check": "/-/ready"}, "not ready: it responds with status 503")],
    ids=["plain", "check"],
)
def test_good_update_is_kept_with_one_restart_and_a_broken_one_is_reverted(
    shop: Shop, route: dict[str, str], waiting: str
) -> None:
    deploy(shop, prometheus("v1", _FAST, **route))
    wait_for("the first scrape", lambda: has_data(shop), timeout=300)
    shop.cluster.pyswarm("m1", "exec", "shop_exporter", "sh", "-c", ": >/www/metrics")

    with visits(lambda: has_data(shop), pause=0.5):
        output = deploy(shop, prometheus("v2", _SLOW, **route))
        assert has_data(shop), "the command has ended before the replay"
        assert (shop.releases()[0]["State"], len(shop.cluster.tasks("shop_web"))) == ("succeeded", 2)
        assert waiting in output
        assert "none worse" in output

        output = deploy(shop, prometheus("v3", _SLOW, "--config.file=/etc/missing.yml", **route), exit_code=1)
        assert "Error loading config" in output
        assert shop.releases()[0]["State"] == "reverted"
        wait_for("the replay after the revert", lambda: has_data(shop), timeout=600)
