"""How requests reach tasks through routers, and what else can reach these tasks."""

from ipaddress import ip_interface

import pytest

from core.settings.proxy_protocol import router_proxy_port
from core.settings.routes import HTTP_PORT, ROUTER_NAME
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import Cluster
from tests.support.lab.routes import create_backend, curl, wait_for_status
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab


def ingress_address(task: dict) -> str:
    (attachment,) = (item for item in task["NetworksAttachments"] if item["Network"]["Spec"].get("Ingress"))
    return str(ip_interface(attachment["Addresses"][0]).ip)


def test_only_routers_reach_routed_tasks_and_pass_the_clients_address(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "network", "create", "--internal", "closed")
    on_w1 = ("--constraint=node.hostname==w1", "--route=host=web.test,port=80,tls=off")
    create_backend(cluster, "web", "--detach", *on_w1, "--network=closed")
    others = ("--mode=global", "--constraint=node.role==worker", "--route=host=other.test,port=80,tls=off")
    cluster.pyswarm(
        "m1", "service", "create", "--name=other", *others, "--stop-grace-period=0s", "busybox", "sleep", "1d"
    )
    routers, (web,) = cluster.wait_running(ROUTER_NAME, 5), cluster.wait_running("web", 1)
    w1, w2 = cluster.host("w1"), cluster.host("w2")
    hostnames = {node["ID"]: name for name, node in cluster.nodes().items()}

    for task in routers:
        node, router = cluster.host(hostnames[task["NodeID"]]), ingress_address(task)
        wait_for(
            f"{node.name} uses its own router",
            lambda node=node, router=router: wait_for_status(node, "http://web.test/").json["client"] == router,
        )

    # The relay accepts these connections.
    assert curl(w2, "http://web.test/", client=w1).json["headers"]["x-forwarded-for"] == w1.address
    over_ipv6 = w2.run("curl", "-qsS", "--noproxy", "*", "-H", "Host: web.test", "http://[::1]/").stdout
    assert b'"x-forwarded-for": "::1"' in over_ipv6

    def reached(task: dict, *targets: tuple[str, int]) -> list[str]:
        script = " ".join(f"(nc -w 1 {address} {port} -e /bin/true && echo {address}) &" for address, port in targets)
        container = task["Status"]["ContainerStatus"]["ContainerID"]
        command = ("docker", "-H", f"unix://{ENGINE_SOCKET}", "exec", container, "sh", "-c", f"{script} wait")
        return cluster.host(hostnames[task["NodeID"]]).run(*command).stdout.decode().split()

    closed = [(ingress_address(web), 80), *((ingress_address(task), router_proxy_port(HTTP_PORT)) for task in routers)]
    for task in cluster.wait_running("other", 2):
        assert reached(task, (w2.address, 80), *closed) == [w2.address]
    assert reached(web, (w2.address, 80), ("127.0.0.1", 80)) == ["127.0.0.1"]
