"""`docker system prune` on a node's engine, while a task waits for its start."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.shop import Shop, script
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

DOCKERFILE = "FROM busybox\nVOLUME /state\n"


def test_periodic_task_runs_although_its_container_network_and_image_are_pruned(tmp_path: Path) -> None:
    def states() -> list[str]:
        return [task["Status"]["State"] for task in cluster.tasks("shop_report")]

    def runs() -> int:
        return states().count("complete")

    with new_hosts(managers=1, workers=0) as cluster:
        cluster.form()
        host, shop = cluster.host("m1"), Shop(cluster, tmp_path)
        (tmp_path / "Dockerfile").write_text(DOCKERFILE)
        report = script("date >> /state/runs; sleep 3; echo run $(wc -l < /state/runs)", build=".")
        del report["image"]
        settings = {"restart_policy": {"condition": "any", "delay": "20s"}, "update_config": {"monitor": "1ms"}}
        shop.deploy({"report": report | {"deploy": settings}})

        for number, flags in enumerate([(), ("--all",)], 1):
            wait_for("the next task is prepared", lambda number=number: runs() == number and "ready" in states(), 120)
            pruned = host.run("docker", "system", "prune", "--force", *flags).stdout.decode()
            assert "Deleted Containers" in pruned
            assert "Deleted Networks" in pruned
        assert "Deleted Images" in pruned
        wait_for("the third run", lambda: runs() == 3, 120)

        assert not {"failed", "rejected"} & set(states())
        assert "run 3" in cluster.pyswarm("m1", "service", "logs", "shop_report")
        assert "another program changed" not in host.run("sh", "-c", "pyswarm info 2>&1").stdout.decode()
