"""`pyswarm migrate finish`."""

import pytest

from pyswarm.client.errors import ApiError
from pyswarm.tools.dev import OWN_FOLDER
from tests.support.lab.cluster import ENGINE_SOCKET, fetch
from tests.support.lab.handovers import migrate, migrate_until
from tests.support.lab.load import load_on
from tests.support.lab.swarm import Swarm, both_clusters, web_service
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

FINISH = ("finish", "--yes", "--no-backup")


def states(swarm: Swarm) -> list[str]:
    return [swarm.api(host.name).get("/info")["Swarm"]["LocalNodeState"] for host in swarm.cluster.hosts]


def test_finish_ends_swarm_only_when_nothing_is_left_and_restarts_no_container() -> None:
    with both_clusters(2, 1) as (swarm, cluster):
        m1 = cluster.host("m1")
        swarm.deploy("shop", {"version": "3.8", "services": {"web": web_service(8080)}})
        swarm.wait_running("shop_web", 3)
        migrate(cluster, "copy")
        assert "service shop_web has tasks in Swarm" in migrate(cluster, *FINISH, check=False)
        migrate(cluster, "move", "shop")

        swarm.docker("m1", "secret", "create", "late", "-", input=b"only in Swarm")
        swarm.docker("m1", "network", "create", "--driver=overlay", "--attachable", "open")
        swarm.docker("w1", "run", "--detach", "--name=loose", "--network=open", "busybox", "sleep", "1000")
        refusal = migrate(cluster, *FINISH, check=False)
        assert "secret late has no current copy" in refusal
        assert "on w1 uses a network of Swarm" in refusal
        swarm.docker("w1", "rm", "--force", "loose")
        migrate(cluster, "copy")

        assert "nothing was changed" in cluster.pyswarm("m1", "migrate", "finish", input=b"n\n", check=False)
        assert "give --passphrase-file" in cluster.pyswarm("m1", "migrate", "finish", input=b"y\n", check=False)
        path = f"/pyswarm/nodes/{cluster.nodes()['m2']['ID']}/leave-docker-swarm"
        for name, reason in (("w1", "not node"), ("m2", "that it is a worker")):
            with pytest.raises(ApiError, match=reason):
                cluster.api("m1").post(path, {"SwarmNodeID": swarm.nodes()[name]["ID"]})
        assert states(swarm) == ["active"] * 3

        cluster.serve("mesh", 3, 8081)
        cluster.answers(m1, 8081, 3)
        tasks = {task["ID"]: task["Status"] for task in cluster.api("m1").get("/tasks")}
        with load_on([(host.address, 8081) for host in cluster.hosts]) as load:
            changes = 0
            while states(swarm)[0] == "active":
                changes += 1
                migrate_until(cluster, changes, *FINISH, "--keep-context")
        assert load.seen.failures == []
        assert states(swarm) == ["inactive"] * 3
        assert {task["ID"]: task["Status"] for task in cluster.api("m1").get("/tasks")} == tasks
        assert all(fetch(host.address, 8080) for host in cluster.hosts)

        assert "`docker` now talks to pyswarm" in migrate(cluster, *FINISH)
        assert m1.run("docker", "service", "ls", "--format", "{{.Name}}").stdout.split() == [b"mesh", b"shop_web"]
        assert "Docker Swarm" not in cluster.pyswarm("m1", "info")
        assert "UDP 7948" in cluster.pyswarm("w1", "check")
        cluster.pyswarm("m1", "service", "update", "--force", "mesh")
        wait_for("new tasks are served", lambda: fetch(cluster.host("w1").address, 8081))


def test_finish_writes_a_backup_with_swarms_secrets() -> None:
    with both_clusters(1, 0) as (swarm, cluster):
        m1 = cluster.host("m1")
        swarm.docker("m1", "secret", "create", "key", "-", input=b"value")
        migrate(cluster, "copy")
        m1.path(f"{OWN_FOLDER}/passphrase").write_text("a long passphrase")
        in_folder, passphrase = ("env", "--chdir", OWN_FOLDER, "pyswarm"), "--passphrase-file=passphrase"
        m1.run(*in_folder, "migrate", "finish", "--keep-context", passphrase, input=b"y\n", timeout=300)
        assert states(swarm) == ["inactive"]
        assert ENGINE_SOCKET.encode() in m1.run("docker", "context", "inspect").stdout

        (file,) = m1.path(OWN_FOLDER).glob("pyswarm-*.backup")
        cluster.pyswarm("m1", "leave", "--force")
        m1.run(*in_folder, "restore", passphrase, file.name, timeout=300)
        assert cluster.api("m1").post("/pyswarm/secrets/key/compare", {"Data": "dmFsdWU="})["Same"]
