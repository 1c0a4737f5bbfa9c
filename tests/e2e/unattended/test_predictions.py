"""`pyswarm status` says rightly what stops when each node is powered off."""

import time

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.cluster_actions import create, status
from tests.support.lab.volumes import power_on, wait_for_state
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def counts(cluster: Cluster, manager: str) -> dict[str, int]:
    services = cluster.api(manager).get("/services", {"status": True})
    return {service["Spec"]["Name"]: service["ServiceStatus"]["RunningTasks"] for service in services}


def test_each_loss_costs_what_status_has_predicted() -> None:
    with new_hosts(managers=3, workers=1) as cluster:
        cluster.form()
        memory = cluster.nodes()["w1"]["Description"]["Resources"]["MemoryBytes"]
        cluster.pyswarm("m1", "node", "update", "--label-add", "gpu=yes", "w1")
        services = {
            "free": (1, ()),
            "spread": (4, ("--replicas", "4")),
            "db": (1, ("--mount", "src=data,dst=/data")),
            "labelled": (1, ("--constraint", "node.labels.gpu==yes")),
            "one-per-node": (
                3,
                ("--replicas", "3", "--replicas-max-per-node", "1", "--constraint", "node.role==manager"),
            ),
            "large": (3, ("--replicas", "3", "--reserve-memory", str(memory * 6 // 10))),
            "also-large": (1, ("--reserve-memory", str(memory * 6 // 10))),
            "everywhere": (4, ("--mode", "global")),
            "host-port": (4, ("--replicas", "4", "--publish", "mode=host,published=8080,target=80")),
        }
        for name, (_, flags) in services.items():
            create(cluster, name, "httpd -f -p 80" if "--publish" in flags else "sleep 10000", *flags)
        full, seen = {name: count for name, (count, _) in services.items()}, set()
        for victim in ("m1", "m2", "m3", "w1"):
            other = "m2" if victim == "m1" else "m1"
            wait_for("all tasks run", ignoring_errors(lambda other=other: counts(cluster, other) == full), 120)
            wait_for(
                "all managers answer", lambda other=other: "Unreachable" not in cluster.pyswarm(other, "node", "ls")
            )
            risks = [risk for risk in status(cluster, other)[1]["Risks"] if risk["Subject"].get("Name") == victim]
            predicted = {
                name: risk["Code"]
                for risk in risks
                if risk["Code"] != "interruption"
                for name in risk.get("Services", ())
            }
            assert "the quorum holds" in [risk["Message"] for risk in risks]

            def costs(other: str = other) -> dict[str, str]:
                missing = {name: count for name, count in counts(cluster, other).items() if count < full[name]}
                return {
                    name: "fewer-tasks" if count else "outage"
                    for name, count in missing.items()
                    if name != "everywhere"
                }

            cluster.host(victim).poweroff()
            wait_for_state(cluster, victim, "down", other)
            wait_for(f"{predicted} without {victim}", ignoring_errors(lambda predicted=predicted: costs() == predicted))
            time.sleep(5)
            assert costs() == predicted
            print(victim, predicted)
            seen |= set(predicted.items())
            power_on(cluster, victim, other)
            cluster.pyswarm(other, "service", "rebalance", "spread")
        assert {("db", "outage"), ("labelled", "outage"), ("also-large", "outage"), ("large", "fewer-tasks")} <= seen
