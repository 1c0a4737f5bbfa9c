"""A service without volumes moves without a failed request."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import fetch
from tests.support.lab.handovers import migrate
from tests.support.lab.load import UNREPEATED_PORTS, load_on
from tests.support.lab.swarm import both_clusters, web_service
from tests.support.system.qemu import emulated, run_tests_in_qemu
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PORT = 8080


def test_port_that_the_engine_holds_is_taken_over_without_a_failed_request() -> None:
    """Without IPVS, Swarm's port has the mode host. The copy gets a port in mode ingress."""
    with both_clusters(1, 1) as (swarm, cluster):
        swarm.deploy("site", {"version": "3.8", "services": {"web": web_service(PORT)}})
        swarm.wait_running("site_web", 2)
        migrate(cluster, "copy")
        flags = ("--detach", "--endpoint-mode", "vip", "--publish-add", f"{PORT}:80")
        cluster.pyswarm("m1", "service", "update", *flags, "site_web")
        addresses = [(host.address, PORT) for host in cluster.hosts]
        before = {wait_for("Swarm answers", lambda address=address: fetch(*address)) for address in addresses}
        # When a container with a port in mode host ends, the engine lists its connections in conntrack, and then
        # deletes each. That would also delete a new connection from the same source port.
        with load_on(addresses, UNREPEATED_PORTS) as load:
            wait_for("requests are sent", lambda: load.requests() > 50)
            migrate(cluster, "move", "site")
            sent = load.requests()
            wait_for("further requests are sent", lambda: load.requests() > sent + 100)
        print(f"{load.seen.requests} requests")
        assert not load.seen.failures
        assert before < load.seen.responses
        assert not swarm.running("site_web")
        service = cluster.api("m1").get("/services/site_web")
        assert not service.get("Error")
        assert not [key for key in service["Spec"]["Labels"] if key.startswith("pyswarm.")]
        for host in cluster.hosts:
            host.run("curl", "--fail", "--silent", f"http://127.0.0.1:{PORT}/")


@emulated
def test_port_of_swarms_routing_mesh_is_handed_over_on_a_kernel_with_ipvs() -> None:
    tests = Path(__file__).with_name("routing_mesh.py")
    run_tests_in_qemu(tests, ("br_netfilter", "ip_vs", "ip_vs_rr"), timeout=1700, slow_clock=True)
