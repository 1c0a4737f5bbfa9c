"""What the pages show about routes."""

from core.settings.labels import STACK
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.pages import read_page, reads_for
from tests.support.data.dashboard_data import cluster, node, service, task
from tests.unit.dashboard.views import rows, view

OWNER = {"ServiceID": "id-web", "ServiceName": "web"}
FINE = {
    "Key": "shop.test/",
    "URL": "https://shop.test/",
    "Answers": True,
    "Findings": [{"Kind": "route", "Severity": "note", "Message": "https://shop.test/ leads to port 80 of 1 task"}],
    "Certificate": {"Issuer": "acme", "NotAfter": "2027-01-19T12:00:00Z"},
}
BROKEN = {
    "Key": "z.test/",
    "URL": "http://z.test:8080/",
    "Answers": False,
    "Findings": [{"Kind": "not-listening", "Severity": "error", "Message": "wrong port"}],
}
TRAFFIC = {"Route": "shop.test/", "Requests": 2000, "ClientErrors": 0, "ServerErrors": 30, "Latency": 0.0251}


def routed() -> Cluster:
    web = service("web")
    web["Spec"]["Labels"] = {STACK: "shop", "pyswarm.route.1.host": "shop.test"}
    found = cluster([web, service("db")], [node("w1")], [task("web", 1), task("db", 1)])
    found.responses = {"/pyswarm/routes": [FINE | OWNER, BROKEN | OWNER], "/pyswarm/stats/routes": [TRAFFIC | OWNER]}
    return found


def test_pages_list_broken_routes_first_with_figures_and_certificates():
    for address in ("/routes", "/stack/shop", "/service/web"):
        shown = rows(view(routed(), address), "Routes")
        assert list(shown) == ["http://z.test:8080", "shop.test"]
        figures = [shown["shop.test"][key] for key in ("Requests/min", "5xx", "Latency", "Certificate")]
        assert figures == ["2,000", "30 (1.5%)", "25 ms", "acme, 30 d left"]
        assert shown["http://z.test:8080"]["Status"] == {"text": "wrong port", "tone": "bad"}


def test_host_name_finds_its_service():
    assert list(rows(view(routed(), "/find?q=z.test"), "Services")) == ["web"]


def test_routes_are_neither_read_nor_shown_after_the_last_one_is_removed():
    found = routed()
    found.services["id-web"]["Spec"]["Labels"] = {}
    assert reads_for(read_page("/routes"), found) == []
    assert view(found, "/routes")["parts"][0]["kind"] == "empty"


def test_options_have_a_column_only_if_a_route_has_some():
    found = routed()
    assert "Options" not in rows(view(found, "/routes"), "Routes")["shop.test"]
    found.responses["/pyswarm/routes"] = [FINE | OWNER | {"Strip": True, "Page": "sorry"}]
    assert rows(view(found, "/routes"), "Routes")["shop.test"]["Options"] == "strip,page"
