from pathlib import Path

import pytest

from pyswarm.cli.output.task_list import Names, print_tasks
from pyswarm.client.connection import Client
from tests.support.data.dashboard_data import node, service, task
from tests.support.fakes.recording_daemon import recording


def test_names_of_many_nodes_are_read_with_one_request(tmp_path: Path) -> None:
    """The id of a removed node is used as its name."""
    nodes = [{"ID": f"n{number}", "Spec": {}, "Description": {"Hostname": f"host-{number}"}} for number in range(20)]
    service = {"ID": "s", "Spec": {"Name": "web"}}
    tasks = [{"ServiceID": "s", "NodeID": node["ID"]} for node in nodes] + [{"ServiceID": "s", "NodeID": "removed"}]
    with recording(tmp_path / "socket") as daemon:
        daemon.responses = {"GET /nodes": nodes, "GET /services/s": service}
        names = Names(Client(daemon.url))
        names.look_up(tasks)
        assert [names.node(task["NodeID"]) for task in tasks] == [f"host-{n}" for n in range(20)] + ["removed"]
        assert names.service("s") == "web"
        assert [request.path for request in daemon.requests if request.path != "/_ping"] == ["/nodes", "/services/s"]


def test_ids_are_used_as_names_if_the_request_for_the_names_fails(tmp_path: Path) -> None:
    """The lists of tasks can then still be printed."""
    with recording(tmp_path / "socket") as daemon:  # it answers all requests with an error
        names = Names(Client(daemon.url))
        names.look_up([{"ServiceID": "s", "NodeID": node} for node in ("n1", "n2")])
        assert [names.node(node) for node in ("n1", "n2")] == ["n1", "n2"]
        assert [request.path for request in daemon.requests if request.path != "/_ping"] == ["/nodes"]


def test_running_task_of_a_node_that_is_down_has_an_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    spec = {"ContainerSpec": {"Image": "busybox"}}
    tasks = [task("web", 1, Spec=spec), task("web", 2, node_name="w2", Spec=spec)]
    with recording(tmp_path / "socket") as daemon:
        daemon.responses = {"GET /nodes": [node("w1"), node("w2", "down")], "GET /services/id-web": service("web")}
        print_tasks(Client(daemon.url), tasks, "{{.Name}} {{.Error}}", quiet=False, no_trunc=False, no_resolve=False)
    assert capsys.readouterr().out.splitlines() == ["web.1 ", 'web.2 "node is down"']
