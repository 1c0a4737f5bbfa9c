"""What the pages show about encrypted networks."""

from pyswarm.dashboard.views.pages import read_page, view_of
from pyswarm.dashboard.views.parts import Context
from tests.support.data.dashboard_data import NOW, cluster, finding, node, with_findings


def test_pages_show_encrypted_networks_and_failed_handshakes() -> None:
    tunnel = {"Implementation": "kernel", "UnreachablePeers": ["id-w2", "id-w3", "id-removed"]}
    found = cluster([], [node("w1", Tunnel=tunnel), node("w2"), node("w3", "down")], [])
    problem = "encrypted networks do not reach w2: open UDP port 7948"
    with_findings(found, "/node/w1", finding("node", "w1", problem))
    for name, value in (("safe", ""), ("open", "false")):
        options = {"encrypted": value}
        found.networks[name] = {
            "Id": name,
            "Name": name,
            "Driver": "overlay",
            "IPAM": {"Config": []},
            "Options": options,
        }

    def page(address: str) -> str:
        return str(view_of(Context(read_page(address), found, NOW)))

    assert (problem in page("/node/w1"), problem in page("/node/w2")) == (True, False)
    assert ["WireGuard" in page(f"/node/{name}") for name in ("w1", "w2")] == [True, False]
    assert ["encrypted" in page(f"/network/{name}") for name in ("safe", "open")] == [True, False]
