"""Docker's calls on the socket of a node without an engine."""

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import HOST_NETWORK, new_hosts
from tests.support.lab.native_hosts import create
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab


def test_docker_command_reaches_a_task_of_the_native_executor() -> None:
    with new_hosts(1, 0, native=["m1"]) as cluster:

        def docker(*arguments: str) -> tuple[int, str]:
            done = cluster.host("m1").run(
                "docker", "-H", f"unix://{DEFAULT_SOCKET}", *arguments, check=False, input=b"a"
            )
            return done.returncode, (done.stdout + done.stderr).decode()

        cluster.start_daemons("m1")
        assert cluster.api("m1").get("/info")["Labels"] == ["pyswarm.executor=native"]
        assert "member of a cluster" in docker("ps")[1]
        cluster.form()
        create(cluster, "web", "echo begun; exec sleep 1000", "--no-resolve-image", *HOST_NETWORK)
        cluster.wait_running("web", 1)
        (container,) = cluster.containers("m1")
        assert docker("exec", "-i", container, "sh", "-c", "cat; echo b >&2; exit 7") == (7, "ab\n")
        wait_for("the log has the line", lambda: docker("logs", container) == (0, "begun\n"))
        assert "sleep 1000" in docker("top", container)[1]
        assert "--executor docker" in docker("run", "busybox")[1]
        assert docker("image", "inspect", "--format={{.Config.Cmd}}", "busybox") == (0, "[sh]\n")
