"""What the pages of a stack and of its releases show to whom."""

import pytest

from core.settings.labels import STACK
from pyswarm.client.environments import variables_path
from pyswarm.client.texts.smoke_tests import suggests_test
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.pages import read_page, reads_for
from pyswarm.dashboard.views.release import release_path
from pyswarm.dashboard.views.releases import releases_path
from tests.support.data.dashboard_data import LONG_AGO, Json, cluster, service
from tests.unit.dashboard.views import rows, texts, view

RETURN = ["Return to this release"]


def release(number: int, state: str = "succeeded", **fields: Json) -> Json:
    return {"Stack": "shop", "Number": number, "State": state, "CreatedAt": LONG_AGO, "Services": [], **fields}


def shop(*releases: Json, role: str = "deployer") -> Cluster:
    found = cluster([service("shop_web")], [], [])
    found.services["id-shop_web"]["Spec"]["Labels"] = {STACK: "shop"}
    found.login = {"User": "ana", "Admin": False, "Teams": [{"Role": role, "Stacks": ["shop"]}]}
    found.responses = {release_path("shop", str(item["Number"])): item for item in releases}
    found.responses[releases_path("shop")] = list(releases)
    return found


@pytest.mark.parametrize(
    ("found", "buttons"),
    [
        (shop(release(2), release(1, Restorable=True)), RETURN),
        (shop(release(2), release(1, Restorable=True), role="viewer"), []),
        (shop(release(2), release(1)), []),
        (shop(release(2, "running"), release(1, Restorable=True)), []),
        (shop(release(1, Restorable=True)), []),
        (shop(release(1, Restorable=True, Differs=["shop_web"])), RETURN),
        (shop(release(1, "running")), ["Cancel release"]),
    ],
)
def test_release_has_the_button_that_applies(found: Cluster, buttons: list[str]):
    actions = view(found, "/stack/shop/releases/1")["heading"]["actions"] or {"buttons": []}
    assert [button["text"] for button in actions["buttons"]] == buttons


def test_evidence_counts_the_requests_that_have_waited():
    kept = release(1, "succeeded", Evidence={"Requests": 20, "Paths": 2, "WorsePaths": 0, "Worst": [], "Held": 7})
    summary = "20 requests on 2 paths, none worse; 7 requests waited during the restart"
    assert list(rows(view(shop(kept), "/stack/shop/releases/1"), "Evidence")) == [summary]


def test_old_reverted_release_shows_its_cause_and_evidence_without_its_settings():
    counts = {"Failed": 9, "Requests": 9, "FailedBefore": 0, "RequestsBefore": 5}
    worst = {"Route": "shop.test/", "Path": "/cart", "Outcome": "server_error", **counts}
    reverted = release(
        1,
        "reverted",
        Cause={"Code": "errors", "Message": "requests fail"},
        Evidence={"Requests": 20, "Paths": 2, "WorsePaths": 1, "Worst": [worst]},
        Services=[{"Name": "shop_web", "Action": "update", "NotReverted": "one-shot"}],
    )
    shown = view(shop(reverted), "/stack/shop/releases/1")
    summary, path = rows(shown, "Evidence")
    assert summary == "20 requests on 2 paths, 1 worse"
    assert path.startswith("/cart: 9 of 9")
    for text in ("requests fail", "Not undone: shop_web", "no longer kept"):
        assert text in texts(shown)


@pytest.mark.parametrize(("role", "may_read"), [("deployer", True), ("viewer", False)])
def test_only_deployers_get_the_names_of_variables_and_nobody_their_values(role: str, may_read: bool):
    found = shop(role=role)
    assert (variables_path("shop") in reads_for(read_page("/stack/shop"), found)) is may_read
    found.responses[variables_path("shop")] = {"Variables": {"PASSWORD": "hunter2"}}
    shown = texts(view(found, "/stack/shop?values=shown"))
    assert ("PASSWORD" in shown) is may_read
    assert "hunter2" not in shown


@pytest.mark.parametrize(
    ("fields", "text", "tone"),
    [
        ({}, "succeeded", "good"),
        ({"KeptWorse": True}, "succeeded, but paths became worse", "busy"),
        ({"KeptWorse": True, "Recovered": True}, "succeeded, but paths were worse for a while", "good"),
    ],
)
def test_release_with_worse_paths_is_not_plain_green(fields: Json, text: str, tone: str):
    found = shop(release(1, **fields))
    for page in ("/stack/shop/releases/1", "/stack/shop/releases"):
        facts = [item["value"] for item in view(found, page)["heading"]["facts"]]
        (state,) = (item for item in facts if isinstance(item, dict) and item["text"].endswith(text))
        assert state["tone"] == tone


def test_failed_smoke_test_shows_its_output():
    cause = {"Code": "smoke-test-failed", "Message": "the smoke test failed", "Output": "GET /orders\nno orders"}
    shown = view(shop(release(1, "reverted", Cause=cause), role="viewer"), "/stack/shop/releases/1")
    assert list(rows(shown, "Output of the smoke test")) == ["GET /orders", "no orders"]


@pytest.mark.parametrize(("state", "is_tested"), [("passed", True), ("skipped", False), ("not-needed", False)])
def test_release_without_requests_is_untested_unless_a_smoke_test_has_passed(state: str, is_tested: bool):
    evidence = {"Requests": 0, "Paths": 0, "WorsePaths": 0, "Worst": []}
    found = release(1, Evidence=evidence, Services=[{"Name": "shop_smoke", "Action": "keep", "SmokeTest": state}])
    assert ("no request has tested" in texts(view(shop(found), "/stack/shop/releases/1"))) is not is_tested
    assert (suggests_test(found), suggests_test(found | {"Services": []})) == (False, True)
