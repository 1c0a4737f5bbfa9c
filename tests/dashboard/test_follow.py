"""How the dashboard follows the cluster's state."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from core.errors import Unavailable
from core.model import ContainerSpec, LogBlock, LogLine, ServiceSpec, TaskSpec
from pyswarm.daemon.node_api import InitRequest
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.follow import Follower
from pyswarm.dashboard.logs import read_log
from pyswarm.dashboard.responses import Responses
from pyswarm.dashboard.views.history import history_of
from pyswarm.dashboard.views.parts import unread
from tests.dashboard.dashboards import run_dashboard
from tests.support.waiting import eventually


async def test_follower_knows_the_age_of_its_data_and_its_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("pyswarm.dashboard.follow._LINGER_SECONDS", 0.5)
    async with run_dashboard(tmp_path) as dashboard:
        daemon = Daemon(str(dashboard.path))
        follower = Follower(daemon)
        cluster = follower.cluster

        def is_current() -> bool:
            return cluster.is_complete and cluster.lost_at is None and cluster.own_id in dashboard.cluster.nodes

        async with follower.watching():
            await eventually("the data is current", is_current)
        await eventually("the data counts as outdated", lambda: cluster.lost_at is not None)
        await dashboard.node.leave(force=True)
        await dashboard.node.init(InitRequest())
        async with follower.watching():
            await eventually("the data is current", is_current)
        await follower.stop()
        await daemon.close()


async def test_failed_read_is_shown_until_one_succeeds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("pyswarm.dashboard.responses._FRESH_SECONDS", 0)
    monkeypatch.setattr("pyswarm.dashboard.responses._PAUSE_FACTOR", 0)
    async with run_dashboard(tmp_path) as dashboard:
        daemon, cluster, path = Daemon(str(dashboard.path)), Cluster(), history_of("web")
        responses = Responses(daemon, cluster, lambda: None)
        await responses.read([path])
        assert "web not found" in unread(cluster, path)["text"]
        await dashboard.cluster.run("web")
        await responses.read([path])
        assert "Events" in cluster.response(path)
        assert cluster.failures == {}
        await daemon.close()


@pytest.mark.parametrize("has_terminal", [False, True])
async def test_log_raises_the_error_with_which_the_daemon_ends_it(tmp_path: Path, has_terminal: bool):
    async with run_dashboard(tmp_path) as dashboard:
        task = TaskSpec(container=ContainerSpec(image="busybox", tty=has_terminal))
        service = await dashboard.cluster.control.create_service(ServiceSpec("web", task=task), b"web")

        async def logs(*asked: object) -> AsyncIterator[LogBlock]:
            yield LogBlock.of([LogLine(service.id, "", "", dashboard.cluster.clock.now(), data=b"hello\n")])
            raise Unavailable("this manager is not the leader")

        dashboard.cluster.logs = logs
        daemon, texts = Daemon(str(dashboard.path)), []

        async def read() -> None:
            async for lines in read_log(daemon, Cluster(), f"/services/{service.id}/logs", is_framed=not has_terminal):
                texts.extend(line["text"] for line in lines)

        with pytest.raises(Unavailable, match="this manager is not the leader"):
            await read()
        assert texts == ["hello"]
        await daemon.close()
