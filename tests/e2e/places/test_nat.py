"""Nodes that accept no connections. m1 and w1 are reachable. The tests continue one another."""

import hashlib
import os
from collections.abc import Iterator
from functools import partial

import pytest

from core.model.node_addresses import overlay_address
from core.ports import MANAGER_PORT, RELAY_PORT
from pyswarm.client.lookups import manager_address
from tests.support.lab.cluster import HOST_NETWORK, PLAIN_NETWORKS, Cluster, accepts, new_hosts
from tests.support.lab.encrypted_traffic import on_host
from tests.support.lab.links import put_behind_nat
from tests.support.lab.stored_images import blob_file, layer_of, push, run_service, runnable
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

CLOSED_RELAY = f"table ip wall {{ chain shut {{ type filter hook input priority 0; tcp dport {RELAY_PORT} drop; }}; }}"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 3, native=["w1", "w3"]) as cluster:
        for name in ("w2", "w3"):
            put_behind_nat(cluster.host(name))
        cluster.form(PLAIN_NETWORKS, hosts=cluster.hosts[:1])
        yield cluster


def join(cluster: Cluster, name: str) -> str:
    return cluster.pyswarm(name, "join", "--token", cluster.token("worker"), manager_address(cluster.api("m1")))


def problems(cluster: Cluster) -> list[tuple[str, str, str]]:
    """Return the subject, the code and the message of each problem."""
    findings = cluster.api("m1").get("/pyswarm/findings")
    serious = [item for item in findings if item["Severity"] != "note"]
    print(*(item["Message"] for item in serious), sep="\n")  # pytest shows this after a failure
    return [(item["Subject"].get("Name", ""), item["Code"], item["Message"]) for item in serious]


def test_nodes_behind_nats_work_once_the_networks_are_encrypted(cluster: Cluster) -> None:
    join_behind_a_nat_and_encrypt(cluster)
    fetch_an_image_from_behind_the_nat(cluster)
    reach_a_task_behind_the_nat(cluster)
    move_a_volume_there_and_back(cluster)
    check_that_the_overlay_address_offers_only_the_relay(cluster)
    close_a_relay_port(cluster)
    join_behind_a_second_nat(cluster)


def join_behind_a_nat_and_encrypt(cluster: Cluster) -> None:
    assert "WARNING: w2 is behind a NAT" in join(cluster, "w2")
    m1 = cluster.api("m1")
    wait_for("the probes of m1 have failed", lambda: m1.get("/info")["Swarm"]["DataPath"]["State"] == "checked")
    ((subject, code, message),) = wait_for("a finding", lambda: problems(cluster))
    assert (subject, code) == ("w2", "data-path")
    assert "behind a NAT" in message
    assert "update --encrypt-networks" in message
    cluster.pyswarm("m1", "update", "--encrypt-networks")

    def is_repaired() -> bool:
        found = problems(cluster)
        assert not [message for _, _, message in found if "7948" in message]
        return not found

    wait_for("no problem is left", is_repaired)


def fetch_an_image_from_behind_the_nat(cluster: Cluster) -> None:
    layer = layer_of("data", os.urandom(3_000_000))
    image = push(cluster, "shop/web", runnable(layer))
    blob_file(cluster.host("m1"), layer).unlink()
    run_service(cluster, "web", image, "--constraint=node.hostname==m1")


def reach_a_task_behind_the_nat(cluster: Cluster) -> None:
    assert "WARNING" not in join(cluster, "w1").partition("joined")[2]
    cluster.serve("site", 1, 8080, "m1", "--constraint=node.hostname==w2", "--hostname=home")
    for name in ("m1", "w1"):
        for address in ("127.0.0.1", "[::1]", cluster.host("m1").address):
            assert cluster.host(name).run("curl", "-fsS", f"http://{address}:8080").stdout == b"home\n"


def move_a_volume_there_and_back(cluster: Cluster) -> None:
    data = os.urandom(3_000_000)
    flags = (*HOST_NETWORK, "--stop-grace-period=0s", "--mount=src=data,dst=/data", "--constraint=node.hostname!=w1")
    cluster.pyswarm("m1", "service", "create", "--name=db", *flags, "busybox", "sleep", "1000")
    cluster.pyswarm("m1", "exec", "-i", "db", "sh", "-c", "cat > /data/rows", input=data)
    is_at_home = bool(cluster.pyswarm("m1", "volume", "ls", "-q", "--filter=node=w2"))
    for target in ("m1", "w2") if is_at_home else ("w2", "m1"):
        cluster.pyswarm("m1", "volume", "move", "--to", target, "data")
        cluster.wait_running("db", 1)
        assert hashlib.md5(data).hexdigest() in cluster.pyswarm("m1", "exec", "db", "md5sum", "/data/rows")


def check_that_the_overlay_address_offers_only_the_relay(cluster: Cluster) -> None:
    address = overlay_address(cluster.nodes()["m1"]["ID"])
    assert on_host(cluster.host("w2"), partial(accepts, address, RELAY_PORT))
    assert not on_host(cluster.host("w2"), partial(accepts, address, MANAGER_PORT))


def close_a_relay_port(cluster: Cluster) -> None:
    w1 = cluster.host("w1")
    w1.run("nft", CLOSED_RELAY)
    wait_for("the finding", lambda: ("w1", "relay-port") in [item[:2] for item in problems(cluster)], 180)
    assert {subject for subject, _, _ in problems(cluster)} == {"w1"}
    w1.run("nft", "delete table ip wall")
    wait_for("no problem is left", lambda: not problems(cluster), 180)


def join_behind_a_second_nat(cluster: Cluster) -> None:
    join(cluster, "w3")
    cluster.pyswarm("m1", "service", "rm", "site")
    wait_for("both are named", lambda: {item[0] for item in problems(cluster)} == {"w2", "w3"}, 120)
    for subject, _, message in problems(cluster):
        assert f"do not reach {'w2' if subject == 'w3' else 'w3'}, " in message
        assert "both sides are behind a NAT" in message
