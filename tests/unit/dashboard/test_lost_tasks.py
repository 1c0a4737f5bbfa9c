"""No page shows a task on a node that is down as running."""

from tests.support.data.dashboard_data import cluster, node, service, task
from tests.unit.dashboard.views import rows, view

PINNED, REPLACED = task("db", 1), task("web", 1, DesiredState="shutdown")
CLUSTER = cluster([service("db"), service("web")], [node("w1", "down")], [PINNED, REPLACED])


def test_node_that_is_down_runs_no_tasks():
    assert rows(view(CLUSTER, "/nodes"), "Nodes")["w1"]["Tasks"] == "0"


def test_replaced_task_is_not_shown_as_running():
    assert view(CLUSTER, f"/task/{REPLACED['ID']}")["heading"]["facts"][0]["value"]["text"] == "node is down"


def test_search_for_a_state_finds_the_state_that_is_shown():
    assert list(rows(view(CLUSTER, "/find?q=db.1+down"), "Tasks")) == ["db.1"]
