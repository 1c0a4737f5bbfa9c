"""`migrate plan` and `migrate copy`, on a Swarm with what clusters collect over the years. The tests run in order."""

import base64
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from pyswarm.client.connection import Client
from pyswarm.client.stopping import resumed
from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import ENGINE_SOCKET, PYSWARM, Cluster, end
from tests.support.lab.handovers import migrate, migrate_until
from tests.support.lab.swarm import Swarm, both_clusters, web_service
from tests.support.servers.engine_api import EngineApi
from tests.support.servers.registry import ADDRESS, PASSWORD, USER, push_busybox, registry_command
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

MARK = os.urandom(12).hex().encode()
"""Occurs many times in the large secret. Its length is a multiple of 3, so its base64 is part of the secret's."""
LARGE = b"".join(MARK + os.urandom(976) for _ in range(400))
LOOSE = ("--detach", "--no-resolve-image", "--endpoint-mode", "dnsrr", "--stop-grace-period", "1s")
READERS = {"filters": {"label": {"pyswarm.secret-reader": True}}}


@pytest.fixture
def swarm() -> Iterator[Swarm]:
    with both_clusters(1, 1) as (swarm, _):
        yield swarm


@pytest.fixture
def cluster(swarm: Swarm) -> Cluster:
    return swarm.cluster


@pytest.fixture
def shop(swarm: Swarm, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Deploy the stack `shop` in Swarm, and return its compose file."""
    folder = tmp_path_factory.mktemp("shop")
    (folder / "site.conf").write_text("listen 80\n")
    swarm.docker("m1", "node", "update", "--label-add", "zone=b", "w1")
    swarm.docker("m1", "network", "create", "--driver", "overlay", "--attachable", "edge")
    swarm.docker("m1", "secret", "create", "large", "-", input=LARGE)
    on_w1 = {"replicas": 2, "placement": {"constraints": ["node.labels.zone == b"]}, "labels": {"team": "a"}}
    services = {
        "web": web_service(8080, networks=["edge", "back"], configs=["site"]),
        "api": web_service(networks={"back": {"aliases": ["v1"]}}, secrets=["large"], deploy=on_w1),
        "agent": web_service(networks=["host"], deploy={"mode": "global"}),
        "seed": web_service(networks=["back"], command=["true"], deploy={"mode": "replicated-job"}),
    }
    content = {
        "version": "3.9",
        "services": services,
        "networks": {"back": {"internal": True}, "edge": {"external": True}, "host": {"external": True}},
        "secrets": {"large": {"external": True}},
        "configs": {"site": {"file": "site.conf"}},
    }
    (folder / "shop.yml").write_text(json.dumps(content))
    swarm.deploy("shop", folder / "shop.yml")
    for service in ("shop_web", "shop_api", "shop_agent"):
        swarm.wait_running(service, 2)
    wait_for("the job has run", lambda: "Complete" in swarm.docker("m1", "service", "ps", "shop_seed"))
    return folder / "shop.yml"


def specs(api: Client) -> list[str]:
    """Return the ids and specs of a cluster's objects."""
    found = [item for path in ("/services", "/secrets", "/configs", "/networks", "/nodes") for item in api.get(path)]
    return sorted(json.dumps([item.get("ID") or item["Id"], item.get("Spec")]) for item in found)


def objects(swarm: Swarm) -> list[str]:
    return [*specs(swarm.api()), *specs(swarm.cluster.api("m1"))]


def copy_of(cluster: Cluster, service: str) -> Any:
    return cluster.api("m1").get(f"/services/{service}")["Spec"]


def has_data(cluster: Cluster, secret: str, data: bytes) -> bool:
    body = {"Data": base64.b64encode(data).decode()}
    return bool(cluster.api("m1").post(f"/pyswarm/secrets/{secret}/compare", body)["Same"])


def leftovers(swarm: Swarm) -> list[Any]:
    api = swarm.api()
    containers = api.get("/containers/json", {**READERS, "all": True})
    return [*api.get("/services", READERS), *containers, *api.get("/images/json", READERS)]


def test_swarm_is_planned_copied_again_after_changes_and_moved(
    swarm: Swarm, cluster: Cluster, shop: Path, tmp_path: Path
) -> None:
    plan_without_changes(swarm, cluster, shop)
    copy_and_follow_the_advice(swarm, cluster)
    check_the_large_secret(swarm, cluster)
    kill_the_command_while_it_reads_a_secret(swarm)
    kill_all_processes_while_they_read_a_secret(swarm, cluster)
    copy_after_changes_in_swarm(swarm, cluster)
    kill_the_copy_at_each_call(swarm, cluster)
    copy_an_encrypted_network(swarm, cluster)
    copy_a_secret_whose_name_is_taken(swarm, cluster)
    copy_a_service_with_a_private_image(swarm, cluster, tmp_path)
    move_and_check_that_the_plan_is_empty(swarm, cluster, shop)
    run_jobs_as_explain_says(cluster)
    check_errors_of_commands_in_the_wrong_place(swarm, cluster)


def plan_without_changes(swarm: Swarm, cluster: Cluster, shop: Path) -> None:
    def create(name: str, *flags: str) -> None:
        swarm.docker("m1", "service", "create", *LOOSE, "--name", name, *flags, "busybox", "sleep", "1000")

    swarm.docker("m1", "network", "create", "--driver", "overlay", "--subnet", "10.7.0.0/24", "fixed")
    swarm.docker("m1", "network", "create", "--driver", "overlay", "--subnet", "172.29.0.0/20", "unused")
    swarm.docker("m1", "network", "create", "--driver", "bridge", "--scope", "swarm", "per-node")
    swarm.docker("m1", "secret", "create", "--template-driver", "golang", "template", "-", input=b"{{.Service.Name}}")
    create("legacy", "--network", "fixed", "--secret", "template")
    create("scratch", "--mount", "dst=/cache", "--constraint", f"node.id=={swarm.nodes()['w1']['ID']}")
    create("windows", "--replicas", "0", "--credential-spec", "file://spec.json")
    swarm.docker("m1", "service", "create", *LOOSE, "--name", "sweep", "--mode", "global-job", "busybox", "true")
    by_hand = swarm.docker("m1", "run", "--detach", "--init", "--network", "edge", "busybox", "sleep", "1000").strip()
    swarm.wait_running("legacy", 1)
    before = objects(swarm)

    plan = migrate(cluster, "plan", check=False)

    assert objects(swarm) == before
    for expected in (
        "~ node w1\n    label zone=b\n",
        "+ network edge\n",
        "+ secret large\n",
        "+ config shop_site\n",
        "+ service shop_web\n",
        "! network fixed cannot be copied\n    its subnet 10.7.0.0/24 is fixed",
        "pyswarm network create --subnet=SUBNET fixed\n",
        "! network unused cannot be copied\n    its subnet 172.29.0.0/20 is fixed",
        "! network per-node cannot be copied\n    network driver 'bridge' is not supported",
        "pyswarm secret create --template-driver=golang template FILE\n",
        "! service legacy cannot be copied\n    it needs the network fixed: see above\n",
        "    it needs the secret template: see above\n",
        "! service windows cannot be copied\n    TaskTemplate.ContainerSpec.Privileges.CredentialSpec",
        "NOTE: service scratch has an anonymous volume at /cache",
        "NOTE: service shop_seed is a job",
        f"NOTE: container {by_hand[:12]} on m1 belongs to no service, and stays in Swarm's network edge",
    ):
        assert expected in plan
    swarm.docker("m1", "rm", "--force", by_hand)


def copy_and_follow_the_advice(swarm: Swarm, cluster: Cluster) -> None:
    first = migrate(cluster, "copy", check=False)
    assert "+ service shop_web" in first
    assert "! service legacy cannot be copied" in first
    cluster.pyswarm("m1", "network", "create", "--subnet=10.8.0.0/24", "fixed")
    cluster.pyswarm("m1", "secret", "create", "--template-driver=golang", "template", "-", input=b"{{.Service.Name}}")
    swarm.docker("m1", "service", "rm", "windows")
    swarm.docker("m1", "network", "rm", "unused", "per-node")

    second = migrate(cluster, "copy")

    assert [line for line in second.splitlines() if line[0] in "+~"] == ["+ service legacy"]
    assert "WARNING" not in first + second
    names = {service["Spec"]["Name"] for service in cluster.api("m1").get("/services")}
    assert names == {service["Spec"]["Name"] for service in swarm.api().get("/services")}
    constraints = copy_of(cluster, "scratch")["TaskTemplate"]["Placement"]["Constraints"]
    assert constraints == [f"node.id=={cluster.nodes()['w1']['ID']}"]
    assert cluster.nodes()["w1"]["Spec"]["Labels"] == {"zone": "b"}
    assert cluster.api("m1").get("/networks/shop_back")["Internal"]
    before = objects(swarm)
    assert migrate(cluster, "plan").startswith("Nothing to copy.")
    migrate(cluster, "copy")
    assert objects(swarm) == before
    assert cluster.api("m1").get("/tasks") == []
    assert not any(service["Endpoint"].get("Ports") for service in cluster.api("m1").get("/services"))
    for name in ("shop_web", "shop_api", "shop_seed", "sweep"):
        assert "is stopped by a migration" in cluster.pyswarm("m1", "service", "explain", name)


def check_the_large_secret(swarm: Swarm, cluster: Cluster) -> None:
    assert has_data(cluster, "large", LARGE)
    assert leftovers(swarm) == []
    encoded = base64.b64encode(MARK)
    assert encoded in base64.b64encode(LARGE)
    host = cluster.host("m1")
    control = host.disk / "control"
    control.write_bytes(MARK)
    search = ["grep", "-rlF", "--devices=skip", "-e", MARK.decode(), "-e", encoded.decode(), str(host.disk)]
    assert subprocess.run(search, capture_output=True, text=True).stdout.split() == [str(control)]


def kill_while_reading(swarm: Swarm, with_children: bool) -> None:
    """Start `migrate copy`, and kill it once its service exists in Swarm."""
    with subprocess.Popen(swarm.cluster.host("m1").command(PYSWARM, "migrate", "copy")) as command:
        wait_for("the reader exists", lambda: swarm.api().get("/services", READERS))
        for process in psutil.Process(command.pid).children(recursive=with_children):
            process.kill()
    assert "late" not in [secret["Spec"]["Name"] for secret in swarm.cluster.api("m1").get("/secrets")]


def kill_the_command_while_it_reads_a_secret(swarm: Swarm) -> None:
    swarm.docker("m1", "secret", "create", "late", "-", input=b"\0late\n")

    kill_while_reading(swarm, with_children=False)

    wait_for("the reader is removed", lambda: leftovers(swarm) == [])


def kill_all_processes_while_they_read_a_secret(swarm: Swarm, cluster: Cluster) -> None:
    kill_while_reading(swarm, with_children=True)

    name = swarm.api().get("/services", READERS)[0]["Spec"]["Name"]
    wait_for("the reader ends", lambda: "Complete" in swarm.docker("m1", "service", "ps", name), 120)
    assert name not in migrate(cluster, "status")
    migrate(cluster, "copy")
    assert has_data(cluster, "late", b"\0late\n")
    assert leftovers(swarm) == []


def copy_after_changes_in_swarm(swarm: Swarm, cluster: Cluster) -> None:
    def rotate(*flags: str) -> None:
        swarm.docker("m1", "service", "update", "--detach", *flags, "scratch")

    rotate("--secret-add", "late")
    assert "+ service" not in migrate(cluster, "copy")
    rotate("--secret-rm", "late")
    swarm.docker("m1", "secret", "rm", "late")
    swarm.docker("m1", "secret", "create", "late", "-", input=b"rotated")
    rotate("--secret-add", "late")
    swarm.docker("m1", "service", "update", "--detach", "--env-add", "A=1", "legacy")
    swarm.docker("m1", "service", "rm", "sweep")
    states = {line.split()[1]: line for line in migrate(cluster, "status").splitlines() if line}
    assert [name for name, line in states.items() if "changed in Swarm" in line] == ["legacy", "scratch"]

    output = migrate(cluster, "copy")

    assert "~ service legacy\n    TaskTemplate.ContainerSpec.Env.A added\n" in output
    assert "~ service scratch\n    secret late: new data\n" in output
    assert "NOTE: service sweep is no longer in Swarm" in output
    assert has_data(cluster, "late", b"rotated")
    (reference,) = copy_of(cluster, "scratch")["TaskTemplate"]["ContainerSpec"]["Secrets"]
    assert reference["SecretID"] == cluster.api("m1").get("/secrets/late")["ID"]
    assert cluster.api("m1").get("/tasks") == []


def kill_the_copy_at_each_call(swarm: Swarm, cluster: Cluster) -> None:
    swarm.docker("m1", "network", "create", "--driver", "overlay", "blog")
    swarm.docker("m1", "config", "create", "theme", "-", input=b"dark")
    flags = ("--replicas", "0", "--publish", "80", "--network", "blog", "--config", "theme", "--secret", "token")
    for data in (b"first", b"second"):
        swarm.docker("m1", "service", "rm", "blog", check=False)
        swarm.docker("m1", "secret", "rm", "token", check=False)
        swarm.docker("m1", "secret", "create", "token", "-", input=data)
        swarm.docker("m1", "service", "create", "--detach", "--no-resolve-image", "--name", "blog", *flags, "busybox")
        (port,) = wait_for(
            "Swarm has chosen a port", lambda: swarm.api().get("/services/blog")["Endpoint"].get("Ports")
        )

        calls, before = 1, specs(cluster.api("m1"))
        while migrate_until(cluster, calls, "copy"):
            # After a change, the next run needs fewer calls. So begin again with the first.
            now = specs(cluster.api("m1"))
            calls, before = calls + 1 if now == before else 1, now

        assert has_data(cluster, "token", data)
        spec = resumed(copy_of(cluster, "blog"))
        assert spec["EndpointSpec"]["Ports"] == [port]
        (reference,) = spec["TaskTemplate"]["ContainerSpec"]["Secrets"]
        assert reference["SecretID"] == cluster.api("m1").get("/secrets/token")["ID"]
    wait_for("all readers are removed", lambda: leftovers(swarm) == [])


def copy_an_encrypted_network(swarm: Swarm, cluster: Cluster) -> None:
    swarm.docker("m1", "network", "create", "--driver", "overlay", "--opt", "encrypted", "private")

    output = cluster.pyswarm("m1", "migrate", "copy", check=False)

    # The result depends on whether this machine's kernel has WireGuard.
    copies = [network for network in cluster.api("m1").get("/networks") if network["Name"] == "private"]
    assert "encrypted" in (copies[0]["Options"] if copies else output.partition("! network private cannot")[2])
    swarm.docker("m1", "network", "rm", "private")


def copy_a_secret_whose_name_is_taken(swarm: Swarm, cluster: Cluster) -> None:
    for name, data in (("same", b"1"), ("other", b"2")):
        swarm.docker("m1", "secret", "create", name, "-", input=b"1")
        cluster.pyswarm("m1", "secret", "create", name, "-", input=data)

    output = migrate(cluster, "copy", check=False)

    assert "! secret other cannot be copied" in output
    assert "! secret same" not in output
    cluster.pyswarm("m1", *output.partition("keep it with `pyswarm ")[2].partition("`")[0].split())
    migrate(cluster, "copy")
    assert has_data(cluster, "other", b"2")


def copy_a_service_with_a_private_image(swarm: Swarm, cluster: Cluster, tmp_path: Path) -> None:
    host = cluster.host("m1")

    def logged_in(*command: str) -> str:
        done = host.run("env", f"DOCKER_CONFIG={tmp_path}", *command, timeout=120)
        return (done.stdout + done.stderr).decode()

    auth = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
    (tmp_path / "config.json").write_text(json.dumps({"auths": {ADDRESS: {"auth": auth}}}))
    with subprocess.Popen(host.command(*registry_command(tmp_path, ADDRESS)), stdout=subprocess.DEVNULL) as registry:
        try:
            image = push_busybox(EngineApi(host.path(ENGINE_SOCKET)))
            flags = ("--detach", "--with-registry-auth", "--replicas", "0", "--name", "private")
            logged_in(
                "docker", "--host", f"unix://{ENGINE_SOCKET}", "service", "create", *flags, image, "sleep", "1000"
            )
            assert f"NOTE: image {image} cannot be pulled" in migrate(cluster, "plan")
            assert f"NOTE: image {image} is private" in logged_in(PYSWARM, "migrate", "copy")
            logged_in(PYSWARM, "migrate", "copy", "--with-registry-auth")

            pinned = swarm.api().get("/services/private")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
            assert "@sha256:" in pinned
            assert copy_of(cluster, "private")["TaskTemplate"]["ContainerSpec"]["Image"] == pinned
            # Only the stored credentials let the node pull the image.
            swarm.docker("m1", "image", "rm", pinned.replace(":v1", ""), check=False)
            on_m1 = ("--constraint-add", "node.hostname==m1")
            cluster.pyswarm("m1", "service", "update", "--detach", "--replicas", "1", *on_m1, "private")
            cluster.wait_running("private", 1)
        finally:
            end(registry)


def move_and_check_that_the_plan_is_empty(swarm: Swarm, cluster: Cluster, shop: Path) -> None:
    migrate(cluster, "move", "shop")

    command = ("stack", "plan", "--resolve-image", "never", "-c", str(shop), "shop")
    plan = cluster.pyswarm("m1", *command, "--release-policy=swarm", check=False)
    safe_plan = cluster.pyswarm("m1", *command, check=False)

    assert plan.splitlines()[0] == "No changes.", plan
    assert {line.partition(": ")[2] for line in safe_plan.splitlines() if line[:1].strip()} == {"restarts no task"}
    assert cluster.tasks("shop_seed") == []
    before = objects(swarm)
    migrate(cluster, "copy")
    assert objects(swarm) == before
    assert "moved" in migrate(cluster, "status")


def run_jobs_as_explain_says(cluster: Cluster) -> None:
    for name, count in (("shop_seed", 1), ("sweep", 2)):
        command = cluster.pyswarm("m1", "service", "explain", name).partition("start it with: pyswarm ")[2]
        cluster.pyswarm("m1", *command.splitlines()[0].split())
        assert [task["Status"]["State"] for task in cluster.tasks(name)] == ["complete"] * count


def check_errors_of_commands_in_the_wrong_place(swarm: Swarm, cluster: Cluster) -> None:
    assert "not a manager of a Docker Swarm" in cluster.pyswarm("w1", "migrate", "plan", check=False)
    assert "not the socket of a Docker Engine" in migrate(
        cluster, "plan", f"--engine=unix://{DEFAULT_SOCKET}", check=False
    )
    assert "Cannot connect to the Docker Engine" in migrate(
        cluster, "copy", "--engine=unix:///srv/host/none", check=False
    )
    swarm.docker("m1", "secret", "create", "last", "-", input=b"1")
    swarm.docker("m1", "node", "update", "--availability", "drain", "m1")

    assert "docker node update --availability active m1" in migrate(cluster, "copy", check=False)

    assert cluster.nodes()["m1"]["Spec"]["Availability"] == "active", "a repeated copy must not drain moved services"
