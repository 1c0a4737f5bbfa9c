"""Five nodes go from the last release to this version by hand, under traffic and in the middle of a release."""

import os
import signal
import time
from pathlib import Path
from typing import Any

import pytest

from core.errors import PyswarmError
from core.settings.releases import ACTIVE
from tests.support.lab.cluster import SLOW_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.lab.cluster_actions import create
from tests.support.lab.engine_log import EngineLog, recording
from tests.support.lab.installations import Command
from tests.support.lab.upgraded_shop import DEPLOY, REPLICAS, compose_file, visitors_on
from tests.support.servers.versions import PROJECT, THIS_VERSION, unpack_last_release
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
MANAGERS = ("m1", "m2", "m3")
NODE, HIDDEN_NODE = "/var/lib/pyswarm/node.json", "/var/lib/pyswarm/node.hidden"
"""Without this file, a host boots without a daemon. It would start this version."""
OLD_SECONDS = 620 if os.environ.get("PYSWARM_TEST_LONG") else 20
"""For so long, one worker keeps the last release. The long time exceeds a release's limit without progress."""


class Upgrade:
    """Restarts daemons with this version. With `kills_leaders`, the leader is also killed after each step."""

    def __init__(self, cluster: Cluster, released: Path, kills_leaders: bool) -> None:
        self._cluster = cluster
        self._kills_leaders = kills_leaders
        self._sources = dict.fromkeys(MANAGERS, released)

    def step(self, name: str) -> None:
        self._sources[name] = PROJECT
        self._restart(name, signal.SIGTERM)
        if self._kills_leaders:
            self._restart(self._new_leader(), signal.SIGKILL)
        self._new_leader()

    def _restart(self, name: str, number: signal.Signals) -> None:
        self._cluster.stop_daemon(name, number)
        self._cluster.start_daemon_from(self._sources[name], name)

    def _new_leader(self) -> str:
        def find() -> str:
            nodes = self._cluster.nodes("m2").items()  # it is upgraded first
            leader = next((name for name, node in nodes if node.get("ManagerStatus", {}).get("Leader")), "")
            return leader if self._sources.get(leader) == PROJECT else ""

        return wait_for("an upgraded manager leads", ignoring_errors(find))


def releases(cluster: Cluster) -> list[Any]:
    return cluster.api("m2").get("/pyswarm/stacks/shop/releases")


def versions_finding(cluster: Cluster) -> str:
    findings = cluster.api("m2").get("/pyswarm/findings")
    about_cluster = (item for item in findings if item["Code"] == "versions" and item["Subject"]["Type"] == "cluster")
    return "\n".join(f"{item['Message']}: {item['Command']}" for item in about_cluster)


def wait_for_finding(cluster: Cluster, text: str) -> None:
    wait_for(f"a finding says {text!r}", ignoring_errors(lambda: text in versions_finding(cluster)))


def stopped(log: EngineLog, since: float) -> list[tuple[str, int]]:
    """Return the service and the version of each container that has got a signal or has ended since then."""
    ended = (item for item in log.containers() if (item.stopped or item.ended or 0) > since)
    return sorted((item.service, item.version) for item in ended)


@pytest.mark.parametrize(
    ("moment", "kills_leaders"),
    [
        pytest.param("start", True, marks=pytest.mark.release),
        pytest.param("watch", False, marks=pytest.mark.nightly),
        pytest.param("watch", True, marks=pytest.mark.nightly),
    ],
)
def test_no_request_fails_and_the_release_succeeds(tmp_path: Path, moment: str, kills_leaders: bool) -> None:
    released = unpack_last_release(tmp_path / "released")
    with new_hosts(managers=3, workers=2) as cluster, recording(cluster, tmp_path, without="w2") as log:
        old_admin = Command(cluster.host("m1"), released)
        cluster.form_from(released, *SLOW_HEARTBEAT, "--node-grace-period=5s")
        old_admin.run(*DEPLOY, stdin=compose_file("1", store_on="w1"))
        cluster.host("w2").path(NODE).rename(cluster.host("w2").path(HIDDEN_NODE))
        cluster.host("w2").poweroff()
        wait_for("w2 is lost", lambda: has_left(cluster, "w2"), timeout=180)

        upgrade = Upgrade(cluster, released, kills_leaders)
        began = time.time()
        with visitors_on(cluster.host(name).address for name in (*MANAGERS, "w1")) as visitors:
            visitors.wait_for("1")
            second_file = compose_file("2", store_on="w1", watch="30s", start=10 if moment == "start" else 0)
            old_admin.run(*DEPLOY, "--detach", stdin=second_file)
            if moment == "watch":
                visitors.wait_for("2")
            serving = "2" if moment == "watch" else "1"

            upgrade.step("m2")
            wait_for_finding(cluster, "an earlier version of pyswarm runs on m1, m3")
            with pytest.raises(PyswarmError, match="changes wait until most managers run the new version"):
                cluster.api("m2").post("/configs/create", {"Name": "early", "Data": "eA=="})
            visitors.wait_for(serving)

            upgrade.step("m3")
            upgrade.step("m1")
            wait_for_finding(cluster, f"on w1, w2; {THIS_VERSION} on m1, m2, m3")
            assert "pyswarm node upgrade" in cluster.pyswarm("m2", "status", check=False)

            # While w1 is old, a new service runs on the other nodes, and the release waits.
            create(cluster, "new", "sleep 1d", "--no-resolve-image", "--replicas=4")
            cluster.wait_running("new", 4)
            time.sleep(OLD_SECONDS)
            assert [item.host for item in log.of("new") if item.host == "w1"] == []
            assert releases(cluster)[0]["State"] in ACTIVE
            assert "w1 must be upgraded first" in cluster.pyswarm("m2", "explain", check=False)
            assert stopped(log, began) == []
            visitors.wait_for(serving)

            upgrade.step("w1")
            wait_for("the release ends", ignoring_errors(lambda: releases(cluster)[0]["State"] not in ACTIVE), 240)
            assert [release["State"] for release in releases(cluster)] == ["succeeded", "succeeded"]
            visitors.wait_for("2")
        print(f"{visitors.requests} requests")
        assert visitors.failures == {}
        assert stopped(log, began) == [("shop_web", 1)] * REPLICAS
        assert len([item for item in log.of("shop_web") if item.version == 2]) == REPLICAS
        assert cluster.pyswarm("m1", "exec", "shop_store", "cat", "/data/starts") == "started\n"

        assert "w2: it is down" in cluster.pyswarm("m2", "explain", "--filter=code=encryption", check=False)
        ended = stopped(log, began)
        with visitors_on(cluster.host(name).address for name in (*MANAGERS, "w1")) as visitors:
            check_lost_node_returns(cluster, released)
            wait_for("the networks are encrypted", lambda: is_converted(cluster), 120)
            visitors.wait_for("2")
        assert visitors.failures == {}
        assert stopped(log, began) == ended
        new_admin = Command(cluster.host("m1"))
        assert "No changes" in new_admin.run("stack", "plan", *DEPLOY[2:], stdin=second_file)


def is_converted(cluster: Cluster) -> bool:
    swarm = cluster.api("m2").get("/swarm")
    return swarm["Spec"].get("EncryptNetworks", False) and "NetworkConversion" not in swarm


def has_left(cluster: Cluster, name: str) -> bool:
    """Return whether the node is down, and all tasks of `web` have been replaced elsewhere."""
    node = cluster.nodes()[name]
    wanted = [task for task in cluster.tasks("shop_web") if task["DesiredState"] == "running"]
    serving = [task for task in wanted if task["Status"]["State"] == "running" and task["NodeID"] != node["ID"]]
    return node["Status"]["State"] == "down" and len(wanted) == len(serving) == REPLICAS


def check_lost_node_returns(cluster: Cluster, released: Path) -> None:
    """Check that a node that was off stays down with the last release, and works once it is upgraded."""
    cluster.host("w2").boot()
    cluster.host("w2").wait_for_engine()
    cluster.host("w2").path(HIDDEN_NODE).rename(cluster.host("w2").path(NODE))
    cluster.start_daemon_from(released, "w2")
    wait_for("w2 is named", lambda: "another version" in cluster.nodes()["w2"]["Status"].get("Message", ""))
    assert cluster.nodes()["w2"]["Status"]["State"] == "down"
    cluster.stop_daemon("w2")
    cluster.start_daemon_from(PROJECT, "w2")
    cluster.wait_ready(5)
    cluster.check_runs_tasks("w2")
    assert versions_finding(cluster) == ""
