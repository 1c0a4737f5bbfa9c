"""Published ports are links to an address at which they answer."""

import pytest

from pyswarm.dashboard.cluster import Cluster
from tests.support.data.dashboard_data import cluster, node, service, task
from tests.unit.dashboard.views import Json, rows, view


def port(published: int, target: int = 80, **fields: str) -> Json:
    return {"Protocol": "tcp", "PublishedPort": published, "TargetPort": target, "PublishMode": "ingress", **fields}


def with_ports(ports: list[Json], tasks: list[Json], own_address: str = "10.0.0.1") -> Cluster:
    addresses = {"m1": own_address, "w1": "10.0.0.2"}
    nodes = [node(name, Status={"State": "ready", "Addr": address}) for name, address in addresses.items()]
    found = cluster([service("web", Endpoint={"Ports": ports})], nodes, tasks)
    found.own_id = "id-m1"
    return found


def links(shown: Json) -> list[tuple[str, str | None]]:
    return [(item["text"], item.get("href")) for item in shown["Ports"]["items"]]


@pytest.mark.parametrize(
    ("ports", "text", "href"),
    [
        ([port(8080)], "8080 → 80", "http://10.0.0.1:8080/"),
        ([port(4443, 443)], "4443 → 443", "https://10.0.0.1:4443/"),
        ([port(8080), port(8081, 81)], "8080-8081 → 80-81", "http://10.0.0.1:8080/"),
        ([port(1883, 1883)], "1883 → 1883", None),
        ([port(15432, 5432)], "15432 → 5432", None),
        ([port(8883, 1884)], "8883 → 1884", None),
        ([port(2222)], "2222 → 80", "http://10.0.0.1:2222/"),
        ([port(15672, 15672)], "15672 → 15672", "http://10.0.0.1:15672/"),
        ([port(53, 53, Protocol="udp")], "53 → 53/udp", None),
        ([port(8080, HostIP="127.0.0.1")], "127.0.0.1:8080 → 80", None),
        ([port(8080, HostIP="::1")], "[::1]:8080 → 80", None),
        ([port(8080, HostIP="192.0.2.7")], "192.0.2.7:8080 → 80", "http://192.0.2.7:8080/"),
        ([port(8080, HostIP="0.0.0.0")], "0.0.0.0:8080 → 80", "http://10.0.0.1:8080/"),
        ([port(8080, HostIP="::")], "[::]:8080 → 80", None),
        ([port(8080, PublishMode="host")], "8080 → 80 (host)", "http://10.0.0.2:8080/"),
        ([{"Protocol": "tcp", "TargetPort": 80, "PublishMode": "host"}], "any → 80 (host)", None),
    ],
)
def test_port_links_to_an_address_that_has_it(ports: list[Json], text: str, href: str | None):
    assert links(rows(view(with_ports(ports, [task("web", 1)]), "/"), "Services")["web"]) == [(text, href)]


def test_ipv6_address_of_a_node_has_brackets():
    shown = rows(view(with_ports([port(8080)], [], "fd00::1"), "/"), "Services")
    assert links(shown["web"]) == [("8080 → 80", "http://[fd00::1]:8080/")]


def test_port_in_host_mode_is_no_link_without_a_running_task():
    found = with_ports([port(8080, PublishMode="host")], [task("web", 1, "starting")])
    assert links(rows(view(found, "/"), "Services")["web"]) == [("8080 → 80 (host)", None)]


def test_task_links_to_the_port_that_its_node_has_chosen():
    own = task("web", 1)
    own["Status"]["PortStatus"] = {"Ports": [port(32768, PublishMode="host")]}
    shown = rows(view(with_ports([], [own]), "/service/web"))
    assert links(shown["web.1"]) == [("32768 → 80 (host)", "http://10.0.0.2:32768/")]
