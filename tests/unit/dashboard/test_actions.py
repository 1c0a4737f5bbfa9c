from typing import Any

import pytest

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.settings.labels import STACK
from pyswarm.dashboard.actions import plan, reads_for_plan
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.commands import run_command
from pyswarm.dashboard.plans import Plan
from pyswarm.dashboard.views.buttons import fingerprint, node_buttons, service_buttons
from tests.support.data.dashboard_data import cluster, node, service, task, volume

Json = Any


@pytest.fixture
def found() -> Cluster:
    """Three tasks of `web` on two nodes, and `db` on w1."""
    tasks = [task("web", 1), task("web", 2), task("web", 3, node_name="w2"), task("db", 1)]
    return cluster([service("web", 3), service("db")], [node("w1"), node("w2")], tasks)


def request(found: Cluster, action: str, value: str = "", name: str = "web") -> Json:
    collection, item = ("nodes", found.nodes) if f"id-{name}" in found.nodes else ("services", found.services)
    shown = fingerprint(item[f"id-{name}"])
    return {"collection": collection, "id": f"id-{name}", "action": action, "value": value, "shown": shown}


@pytest.mark.parametrize(
    ("action", "value", "command", "effect"),
    [
        ("scale", "5", "pyswarm service scale web=5", "Starts 2 more tasks."),
        ("scale", "1", "pyswarm service scale web=1", "Stops 2 of 3 tasks."),
        ("scale", "3", "pyswarm service scale web=3", "Changes nothing."),
        ("image", "nginx:1.29", "pyswarm service update --image nginx:1.29 web", "Replaces 3 tasks, 1 at a time."),
        ("restart", "", "pyswarm service update --force web", "Replaces 3 tasks, 1 at a time."),
        (
            "rebalance",
            "",
            "pyswarm service rebalance web",
            "Moves tasks from full nodes to emptier ones, one at a time.",
        ),
    ],
)
def test_plan_names_the_command_and_its_effect(found: Cluster, action: str, value: str, command: str, effect: str):
    assert plan(found, request(found, action, value)).show() == {"command": command, "effect": effect, "risky": False}


@pytest.mark.parametrize(("action", "value"), [("scale", "0"), ("remove", "")])
def test_changes_that_end_a_service_are_risky(found: Cluster, action: str, value: str):
    assert plan(found, request(found, action, value)).is_risky


@pytest.mark.parametrize(
    ("action", "value"),
    [
        ("scale", ""),
        ("scale", "-1"),
        ("scale", "9" * 20),
        ("image", "--force"),
        ("image", "a b"),
        ("image", ""),
        ("x", ""),
    ],
)
def test_wrong_values_are_refused(found: Cluster, action: str, value: str):
    with pytest.raises(InvalidArgument):
        plan(found, request(found, action, value))


@pytest.mark.parametrize(
    "damage", [{"collection": []}, {"action": {}}, {"collection": "tasks"}, {"value": None}, {"value": []}]
)
def test_damaged_requests_are_refused(found: Cluster, damage: Json):
    with pytest.raises(InvalidArgument):
        plan(found, {**request(found, "scale", "3"), **damage})


def test_removed_service_is_not_found(found: Cluster):
    with pytest.raises(NotFound):
        plan(found, {**request(found, "scale", "3"), "id": "id-gone"})


def test_changed_settings_are_named(found: Cluster):
    asked = request(found, "restart")
    web = found.services["id-web"]
    changed = {**web["Spec"], "Mode": {"Replicated": {"Replicas": 9}}}
    found.services["id-web"] = {**web, "Spec": changed, "PreviousSpec": web["Spec"]}
    with pytest.raises(FailedPrecondition, match="Replicas: 3 → 9"):
        plan(found, asked)


def test_rollback_names_the_restored_settings(found: Cluster):
    web = found.services["id-web"]
    found.services["id-web"] = {**web, "PreviousSpec": {**web["Spec"], "Mode": {"Replicated": {"Replicas": 9}}}}
    assert plan(found, request(found, "rollback")).effect == "Restores the previous settings: Replicas: 3 → 9."
    found.services["id-web"] = {**web, "PreviousSpec": web["Spec"]}
    assert plan(found, request(found, "rollback")).effect == "Replaces the tasks, with the same settings."


def test_rollback_is_refused_if_it_would_restore_other_settings(found: Cluster):
    web = found.services["id-web"]
    found.services["id-web"] = {**web, "PreviousSpec": {**web["Spec"], "Mode": {"Replicated": {"Replicas": 9}}}}
    asked = request(found, "rollback")
    found.services["id-web"] = {**web, "PreviousSpec": {**web["Spec"], "Mode": {"Replicated": {"Replicas": 5}}}}
    with pytest.raises(FailedPrecondition):
        plan(found, asked)


def test_drain_counts_services_that_were_not_checked(found: Cluster):
    drained = plan(found, request(found, "drain", name="w1"))
    assert "For 2 services, it was not checked" in drained.effect
    assert drained.is_risky


def test_drain_names_the_id_if_two_nodes_have_the_hostname(found: Cluster):
    found.nodes["id-new"] = {**node("w1"), "ID": "id-new"}
    assert plan(found, request(found, "activate", name="w1")).command[-1] == "id-w1"


def test_drain_names_services_that_no_other_node_can_run(found: Cluster):
    asked = request(found, "drain", name="w1")
    for path in reads_for_plan(found, asked):
        objections = [{"Filter": "constraints", "Reasons": ["wrong host"]}] if "id-db" in path else []
        found.responses[path] = {
            "Nodes": [{"ID": "id-w1", "Objections": []}, {"ID": "id-w2", "Objections": objections}]
        }
    drained = plan(found, asked)
    assert drained.effect == "3 tasks of 2 services must leave the node. No other node can run: db."
    assert drained.is_risky


@pytest.mark.parametrize(("labels", "starts_first"), [({}, False), ({"pyswarm.volume.sharing": "all"}, True)])
def test_restart_promises_start_first_only_if_the_volumes_allow_it(found: Cluster, labels: Json, starts_first: bool):
    found.services["id-web"]["Spec"]["UpdateConfig"] = {"Order": "start-first"}
    found.volumes = {"id-data": volume("data", "web", Labels=labels)}
    assert ("before the old one stops" in plan(found, request(found, "restart")).effect) is starts_first


@pytest.mark.parametrize(
    ("name", "phase", "command"),
    [
        ("shop_web", "running", "stack restart shop shop_web"),
        ("shop_migrate", "complete", "service update --force shop_migrate"),
        ("other", "running", "service update --force other"),
    ],
)
def test_restart_makes_a_release_if_one_can_restart_the_service(name: str, phase: str, command: str):
    found = cluster([service(name)], [], [])
    found.services[f"id-{name}"]["Spec"]["Labels"] = {STACK: "shop"}
    found.statuses[f"id-{name}"]["Phase"] = phase
    asked = request(found, "restart", name=name)
    assert " ".join(plan(found, asked).command) == command


def test_buttons_fit_the_object(found: Cluster):
    def names(buttons: Json) -> list[str]:
        return [button["name"] for button in buttons["buttons"]]

    assert names(service_buttons(found.services["id-web"])) == [
        "shell",
        "scale",
        "image",
        "restart",
        "rebalance",
        "remove",
    ]
    everywhere = service("agent")
    everywhere["Spec"]["Mode"] = {"Global": {}}
    assert names(service_buttons({**everywhere, "PreviousSpec": everywhere["Spec"]})) == [
        "shell",
        "image",
        "restart",
        "rollback",
        "remove",
    ]
    assert names(node_buttons(found.nodes["id-w1"])) == ["drain"]


async def test_command_that_cannot_start_says_what_to_do(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr("sys.executable", str(tmp_path))
    with pytest.raises(FailedPrecondition, match=r"Permission denied.*run `pyswarm service rm web`"):
        await run_command("unix:///none", Plan(["service", "rm", "web"], ""))
