"""No import blocks a daemon's event loop, where it would delay heartbeats. test_recordings.py checks more features."""

import re
from contextlib import suppress
from json import JSONDecodeError
from pathlib import Path
from urllib.request import urlopen

from pyswarm.daemon.api.endpoints import ROUTES
from tests.support.ports import free_port
from tests.support.processes import watched_daemon
from tests.support.recordings import scenario
from tests.support.recordings.nodes import RecordedNode, Refused
from tests.support.waiting import wait_for

STREAMS = ("/events", "/watch", "/logs", "/stats", "/attach", "/backup")
"""These responses have no end, or need further headers."""


class WatchedNode(RecordedNode):
    script = Path(watched_daemon.__file__)

    def __init__(self, name: str, addr: str, folder: Path) -> None:
        super().__init__(name, addr, folder)
        self.metrics_addr = f"127.0.0.1:{free_port()}"

    def read_everything(self) -> None:
        """Read the metrics, and each path of the API for the service `web`."""
        with urlopen(f"http://{self.metrics_addr}/metrics") as response:
            assert b"swarm_node_info" in response.read()
        for method, path, _ in ROUTES:
            if method == "GET" and not path.endswith(STREAMS):
                with suppress(Refused, JSONDecodeError):
                    self.get(re.sub(r"\{[^}]*\}", "web", path))


def test_manager_and_promoted_worker_import_nothing_on_their_loops(tmp_path: Path) -> None:
    port = free_port(2)
    manager = WatchedNode("m1", f"127.0.0.2:{port}", tmp_path / "m1")
    worker = WatchedNode("w1", f"127.0.0.3:{port}", tmp_path / "w1")
    try:
        manager.start()
        worker.start()
        manager.init()
        worker.join(manager, role="worker")
        scenario.create_service(manager, "web", "nginx:1", Mode={"Global": {}})
        scenario.wait_for_task(manager, "web", "running")
        manager.back_up()
        manager.read_everything()
        worker.read_everything()
        manager.pyswarm("node", "promote", "w1")
        wait_for("w1 is a manager", lambda: "w1" in worker.managers())
        worker.read_everything()
    finally:
        worker.stop()
        manager.stop()
    assert watched_daemon.imports_on_loop(manager.log + worker.log) == []
