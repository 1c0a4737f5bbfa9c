"""Real daemons keep the history of changes in their Raft snapshots."""

from contextlib import ExitStack
from pathlib import Path

from tests.support.ports import free_port
from tests.support.servers.versions import Daemon
from tests.support.waiting import wait_for


def test_restarted_and_new_managers_have_the_changes_from_before_the_snapshot(tmp_path: Path) -> None:
    first, second = (Daemon(name, f"127.0.0.1:{free_port(3)}", tmp_path / name) for name in ("m1", "m2"))
    with ExitStack() as stack:
        for daemon in (first, second):
            stack.callback(daemon.stop)
            daemon.start()
        first.init()
        first.pyswarm("service", "create", "--detach", "--no-resolve-image", "--replicas=0", "--name=web", "web:1")
        first.pyswarm("service", "update", "--detach", "--no-resolve-image", "--image=web:2", "web")
        before = first.pyswarm("service", "history", "web")
        assert "web:2" in before
        for number in range(15):
            first.client.post("/configs/create", {"Name": f"large{number}", "Data": "A" * 500_000})
        wait_for("a snapshot is written", lambda: list((tmp_path / "m1").rglob("snapshot")))
        first.stop()
        first.start()
        wait_for("m1 leads", first.leads)
        second.join(first)
        for daemon in (first, second):
            assert daemon.pyswarm("service", "history", "web") == before
