"""A deployer with only an invitation, on a cluster with three managers and a native worker."""

import os
import re
from pathlib import Path

import psutil
import pytest

from core.errors import PyswarmError, Unauthenticated
from pyswarm.client.connection import Client
from pyswarm.client.gateway.dialer import Dialer
from pyswarm.client.gateway.tunnel import GatewayTunnel
from pyswarm.common.gateway import GATEWAY_USER, Link
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, accepts, fetch, ignoring_errors
from tests.support.lab.laptops import Laptop, new_token
from tests.support.lab.routes import curl
from tests.support.servers.repositories import CREDENTIALS, new_repository
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(1200)]

FILE = "/srv/host/shop/compose.yaml"
COMPOSE = """
services:
  web:
    build: .
    command: sh -c 'echo started; exec httpd -f -h /www'
    environment: {{VERSION: "{version}"}}
    volumes: ["./www:/www:ro", "data:/data"]
    secrets: [key]
    stop_grace_period: 0s
    deploy:
      placement: {{constraints: [node.hostname == w1]}}
      labels: {{pyswarm.route.1.host: shop.test, pyswarm.route.1.port: "80", pyswarm.route.1.tls: "off"}}
volumes: {{data: }}
secrets: {{key: {{file: key}}}}
"""


@pytest.fixture(scope="module")
def ana(team_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Laptop:
    """A deployer who uses a follower, and has deployed the stack `shop`."""
    cluster, target = team_cluster, tmp_path_factory.mktemp("offsite")
    new_repository(target / "shop_data")
    cluster.pyswarm("m1", "secret", "create", "offsite", "-", input=CREDENTIALS)
    cluster.pyswarm("m1", "volume", "target", "create", "--secret", "offsite", "offsite", str(target))
    flags = ("--domains", "shop.test", "--max-memory", "16G", "--allow", "backup:offsite")
    cluster.pyswarm("m1", "team", "create", "shop", *flags)
    laptop = Laptop(cluster, "w2", "ana", "deployer:shop", cluster.follower())
    folder = laptop.host.path(FILE).parent
    (folder / "www").mkdir(parents=True)
    for name, text in (("Dockerfile", "FROM busybox\nCOPY key /built\n"), ("www/index.html", "shop"), ("key", "k")):
        (folder / name).write_text(text)
    deploy(laptop, "1")
    return laptop


def deploy(laptop: Laptop, version: str) -> None:
    laptop.host.path(FILE).write_text(COMPOSE.format(version=version))
    laptop("stack", "deploy", "-c", FILE, "shop")


def works(link: Link) -> bool:
    client = Client(GatewayTunnel(Dialer(link)))
    try:
        return isinstance(client.get("/services"), list)
    finally:
        client.close()


def test_deployer_deploys_debugs_and_rolls_back(team_cluster: Cluster, ana: Laptop) -> None:
    m1 = team_cluster.host("m1")
    assert curl(m1, "http://shop.test/").body == "shop"
    assert curl(m1, "http://ops.test/").headers["location"] == "https://ops.test:2376/"
    assert "No changes" in ana("stack", "plan", "-c", FILE, "shop")
    deploy(ana, "2")
    ana("stack", "rollback", "shop")
    assert ana("exec", "shop_web", "sh", "-c", "cat /built /run/secrets/key; echo $VERSION") == "kk1\n"
    assert "started" in ana("service", "logs", "shop_web")
    data = os.urandom(3 << 20)
    assert ana("exec", "-i", "shop_web", "sh", "-c", "cat > /data/row; wc -c < /data/row", input=data).strip() == str(
        len(data)
    )
    ana("cp", "shop_web:/data/row", "/srv/host/row")
    assert ana.host.path("/srv/host/row").read_bytes() == data
    ana("cp", "/srv/host/row", "shop_web:/data/copy")
    ana("exec", "shop_web", "cmp", "/data/row", "/data/copy")
    assert "ana " in ana("service", "history", "shop_web")
    assert "only admins may build" in ana.refusal("stack", "deploy", "--build", "--builder", "node", "-c", FILE, "shop")
    assert "privileged" in ana.refusal("exec", "--privileged", "shop_web", "id")


@pytest.mark.nightly
def test_deployer_runs_a_job_and_restores_a_backup(ana: Laptop) -> None:
    assert ana("stack", "run", "shop_web", "echo", "once").endswith("once\n")
    ana("exec", "shop_web", "sh", "-c", "echo saved > /data/row")
    ana("volume", "update", "--backup", "offsite every=1d", "shop_data")
    ana("volume", "backup", "shop_data")
    ana("exec", "shop_web", "rm", "/data/row")
    ana("volume", "restore", "shop_data")
    assert (
        wait_for("the row is back", ignoring_errors(lambda: ana("exec", "shop_web", "cat", "/data/row"))) == "saved\n"
    )
    assert "shop_web" in ana("stats", "--no-stream")


def test_deployer_restarts_during_maintenance_and_finds_the_release_in_the_history(
    team_cluster: Cluster, ana: Laptop
) -> None:
    m1, m2 = team_cluster.host("m1"), team_cluster.host("m2")
    (old,) = team_cluster.running("shop_web")
    ana("maintenance", "on", "--allow", ana.host.address, "shop")
    assert curl(m1, "http://shop.test/").status == 503
    ana("restart", "shop", "web")
    (new,) = team_cluster.running("shop_web")
    assert new["ID"] != old["ID"]
    assert curl(m2, "http://shop.test/").status == 503
    assert ana.host.run("curl", "-fsS", "-H", "Host: shop.test", f"http://{m2.address}/").stdout == b"shop"
    ana("maintenance", "off", "shop")
    assert curl(m1, "http://shop.test/").body == "shop"

    def is_recorded() -> bool:
        curl(m1, "http://shop.test/")
        history = team_cluster.api("m2").get("/pyswarm/services/shop_web/usage")
        has_figures = any(point.get("Requests") and point.get("Memory") for point in history["Points"])
        return has_figures and any("restarts shop_web" in mark["Text"] for mark in history["Marks"])

    wait_for("the history has the requests and the restart", is_recorded, 300)


def test_docker_works_through_connect(ana: Laptop) -> None:
    def docker(*words: str) -> tuple[str, ...]:
        return ("connect", "--", "docker", *words)

    ana.host.path("/srv/host/tool.yaml").write_text(
        "version: '3.8'\nservices: {tool: {image: busybox, "
        "command: sh -c 'echo here; sleep 1000', stop_grace_period: 0s}}"
    )
    ana(*docker("stack", "deploy", "--resolve-image", "never", "-c", "/srv/host/tool.yaml", "shop"))
    wait_for(
        "the task runs", lambda: "shop_tool 1/1" in ana(*docker("service", "ls", "--format", "{{.Name}} {{.Replicas}}"))
    )
    assert "here" in ana(*docker("service", "logs", "shop_tool"))
    assert ana(*docker("exec", "-i", "shop_tool.1", "cat"), input=b"text") == "text"
    container = ana(*docker("ps", "--quiet", "--filter", "name=shop_tool")).strip()
    assert ana(*docker("inspect", "--format", "{{.Name}}", container)).startswith("/shop_tool.1.")
    ana("connect", "--", "pyswarm", "stack", "deploy", "--build", "-c", FILE, "shop")
    assert "only admins may" in ana.refusal(*docker("run", "busybox"))
    assert "only admins may" in ana.refusal(*docker("cp", "shop_tool.1:/etc/passwd", "-"))
    assert "none of your teams" in ana.refusal(*docker("stack", "deploy", "-c", "/srv/host/tool.yaml", "shopping"))
    assert "shop_eu" in ana.refusal(*docker("stack", "deploy", "-c", "/srv/host/tool.yaml", "shop_eu"))
    ana(*docker("service", "rm", "shop_tool"))


def test_removal_of_a_user_ends_its_streams(team_cluster: Cluster, ana: Laptop) -> None:
    bo = Laptop(team_cluster, "w2", "bo", "deployer:shop", team_cluster.follower())
    streams = [
        bo.start("service", "logs", "--follow", "shop_web"),
        bo.start("exec", "-i", "shop_web", "sh", "-c", "echo here; cat"),
        bo.start("port-forward", "--address", "0.0.0.0", "shop_web", "8080:80"),
    ]
    try:
        assert all(stream.stdout.readline() for stream in streams)
        assert wait_for("the port is forwarded", lambda: fetch(bo.host.address, 8080, 20)) == "shop"
        team_cluster.pyswarm("m1", "user", "rm", "bo")
        assert all(stream.wait(60) for stream in streams[:2])
        assert fetch(bo.host.address, 8080) == ""
    finally:
        for stream in streams:
            for child in psutil.Process(stream.pid).children() if stream.poll() is None else ():
                child.kill()
            stream.communicate()


def test_gateway_is_not_root_and_its_key_is_on_no_worker(team_cluster: Cluster, ana: Laptop) -> None:
    for name, count in (("m1", 1), ("w1", 0)):
        processes = team_cluster.host(name).processes()
        users = [psutil.Process(pid).uids() for pid, command in processes.items() if "pyswarm.gateway" in command]
        assert [set(ids) for ids in users] == [{GATEWAY_USER}] * count
    root = ana.host.path("/srv/host/root.pem")
    root.write_text(ana("cert", "root"))
    resolve = f"ops.test:2376:{team_cluster.host('m2').address}"
    ana.host.run("curl", "-fsS", "--cacert", "/srv/host/root.pem", "--resolve", resolve, "https://ops.test:2376/")
    with pytest.raises(PyswarmError, match=r"alert|unrecognized"):
        ana.host.run(
            "curl", "-sSk", "--resolve", f"ops.test:443:{team_cluster.host('w1').address}", "https://ops.test/"
        )


def test_audit_names_the_user_and_no_log_has_a_token(team_cluster: Cluster, ana: Laptop) -> None:
    ana.refusal("service", "rm", "pyswarm-router")
    ana.refusal("node", "update", "--availability", "drain", "m1")
    lines = team_cluster.pyswarm("m1", "audit", "--format", "json", "--user", "ana")
    assert any("shop" in line for line in lines.splitlines())
    assert sum("/nodes/" in line or "node update" in line for line in lines.splitlines()) == 1
    logs = [host.path("/var/log/pyswarm.log").read_text() for host in team_cluster.hosts[:4]]
    assert not re.search("ps[it]_[0-9a-f]", lines + "".join(logs))


@pytest.mark.nightly
def test_cut_off_manager_ends_streams_and_refuses_new_ones(team_cluster: Cluster, ana: Laptop) -> None:
    name = team_cluster.follower()
    host, link = team_cluster.host(name), new_token(team_cluster, "ana", name)
    client = Client(GatewayTunnel(Dialer(link)))
    stream = client.stream("/pyswarm/watch", {"follow": True})
    next(stream)
    others = ",".join(other.address for other in team_cluster.hosts if other is not host)
    host.run("iptables", "-I", "INPUT", "-s", others, "-j", "DROP")
    try:
        with pytest.raises(PyswarmError, match="lost the connection"):
            list(stream)
        with pytest.raises(PyswarmError, match=r"quorum|leader|no response"):
            works(link)
    finally:
        client.close()
        host.run("iptables", "-D", "INPUT", "-s", others, "-j", "DROP")
    wait_for("the manager is back", ignoring_errors(lambda: works(link)))


@pytest.mark.nightly
@spoils_fixtures
def test_tokens_survive_a_new_root_and_a_lost_leader_but_no_restore(
    team_cluster: Cluster, ana: Laptop, tmp_path: Path
) -> None:
    cluster = team_cluster
    ana("stack", "rm", "shop")
    wait_for("no router runs", lambda: not cluster.api("m1").get("/services"))
    cluster.pyswarm("m1", "ca", "--rotate")
    link = new_token(cluster, "ana")
    (passphrase := tmp_path / "passphrase").write_text("a long passphrase of a test")
    cluster.pyswarm("m1", "backup", "--passphrase-file", str(passphrase), str(tmp_path / "backup"))
    cluster.host(cluster.leader()).poweroff()
    wait_for("a deployment works", ignoring_errors(lambda: ana("stack", "deploy", "-c", FILE, "shop")), 300)

    for name in ("m1", "m2", "m3"):
        if cluster.host(name).pid is not None:
            cluster.host(name).poweroff()
    spare = cluster.host("w2")
    cluster.start_daemons("w2")
    spare.run(
        "pyswarm",
        "restore",
        "--advertise-addr",
        spare.address,
        "--passphrase-file",
        str(passphrase),
        str(tmp_path / "backup"),
    )
    wait_for("its gateway listens", lambda: accepts(spare.address, 2376))
    assert cluster.api("w2").get("/pyswarm/users/ana")["Spec"]["Grants"] == ["deployer:shop"]
    with pytest.raises(Unauthenticated):
        works(Link(link.host, link.port, link.root, (spare.address,), link.secret))
