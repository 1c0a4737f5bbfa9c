"""A real Redis without a named volume loses its node: as a cache, and as a database."""

import re
from pathlib import Path

import pytest

from tests.support.lab.cluster import ignoring_errors, new_hosts
from tests.support.lab.images import build_images, load_images
from tests.support.lab.shop import Shop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1200)]

REDIS = str(Path(__file__).parents[1] / "beside_compose/images/redis")


@pytest.mark.parametrize(("fault", "repair"), [("poweroff", "poweron"), ("cut", "reconnect")])
def test_cache_is_replaced_and_database_waits(tmp_path: Path, fault: str, repair: str) -> None:
    def redis(service: str, *command: str) -> str:
        return cluster.pyswarm("m1", "exec", f"shop_{service}", "redis-cli", *command).strip()

    def findings() -> str:
        return " ".join(cluster.host("m1").run("pyswarm", "explain", check=False).stdout.decode().split())

    def service(flags: str = "", *constraints: str) -> dict[str, object]:
        settings = {"update_config": {"monitor": "1s"}, "placement": {"constraints": list(constraints)}}
        return {"image": "redis", "command": f"redis-server {flags}", "deploy": settings}

    build_images(REDIS)
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form()
        load_images(cluster, {"m1": [REDIS], "w1": [REDIS]})
        shop, w1 = Shop(cluster, tmp_path), cluster.host("w1")
        services = {"cache": service(), "pinned": service("", "node.hostname==w1"), "db": service("--appendonly yes")}
        cluster.pyswarm("m1", "node", "update", "--availability=pause", "m1")
        shop.deploy(services)
        cluster.pyswarm("m1", "node", "update", "--availability=active", "m1")
        for name in services:
            assert (redis(name, "set", "key", "value"), redis(name, "save")) == ("OK", "OK")
        wait_for("the node reports the files", lambda: findings().count("/data is in a volume without a name") == 3)
        cache, db = shop.running("cache"), shop.running("db")

        getattr(w1, fault)()
        wait_for("the cache is replaced", lambda: shop.running("cache") - cache, 120)
        assert {task["ID"] for task in cluster.tasks("shop_db")} == db
        wait_for("the cache is empty", ignoring_errors(lambda: redis("cache", "dbsize") == "0"))

        getattr(w1, repair)()
        for name in ("db", "pinned"):
            wait_for(
                f"{name} has its key", ignoring_errors(lambda name=name: redis(name, "get", "key") == "value"), 120
            )
        left = r"shop_cache left its data in /data.*? w1 deletes it only with"
        wait_for("the snapshot is reported", lambda: re.search(left, findings()))
        print(findings())
