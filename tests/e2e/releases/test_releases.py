"""A release with a migration, and one that the cluster undoes."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import SERVE, Shop, steady_requests, switching, web, with_migration

pytestmark = [pytest.mark.lab, pytest.mark.nightly]
PORT = 8650


def version(number: str, text: str = SERVE) -> dict[str, Any]:
    times = {"update_config": {"monitor": "1s"}, "rollback_config": {"monitor": "1s"}}
    service = switching(web(number, text, ports=[f"{PORT}:80"], deploy=times))
    return with_migration(service, f"sleep 1; echo {number}")


def test_update_follows_its_migration_and_a_broken_release_gets_no_request(cluster: Cluster, tmp_path: Path) -> None:
    shop = Shop(cluster, tmp_path)
    shop.deploy(version("1"))
    with steady_requests(cluster.host("m1").address, PORT, host="") as requests:
        output = shop.deploy(version("2", f"sleep 1; {SERVE}"))
        assert output.index("shop_web: waits for shop_migrate") < output.index("shop_migrate: complete")
        assert "Release 2 succeeded" in output
        tasks = shop.running()
        output = shop.deploy(version("3", "echo No module named coupons; exit 3"), exit_code=1)
        assert "| No module named coupons" in output
        assert "Release 3 was reverted: release 2 serves" in output
        requests.wait_for("2")
    assert (requests.failures, requests.bodies["3"], shop.running()) == ([], 0, tasks)
