"""Tests that the docker command's options apply to containers, and that only healthy tasks get connections."""

import json
import socket
from contextlib import suppress
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster, fetch, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
SOCKET = "unix:///run/pyswarm/pyswarm.sock"
PORT = 8090
ALL_FLAGS = [
    "--env", "WHO={{.Task.Name}} {{.Service.Labels.tier}}", "--label", "tier=front", "--container-label", "cl=2",
    "--hostname", "{{.Node.Hostname}}-{{.Task.Slot}}", "--user", "1000:1000", "--group", "2000", "--workdir", "/data",
    "--mount", "type=volume,source=vol-{{.Task.Slot}},target=/data,volume-label=x={{.Service.Name}}",
    "--mount", "type=bind,source=/etc,target=/host,readonly", "--mount", "type=tmpfs,target=/t,tmpfs-size=1000000",
    "--limit-cpu", "0.5", "--limit-memory", "64m", "--limit-pids", "100", "--ulimit", "nofile=1024:2048",
    "--cap-add", "NET_ADMIN", "--cap-drop", "MKNOD", "--sysctl", "net.core.somaxconn=1024", "--init", "--read-only",
    "--tty", "--dns", "10.0.0.53", "--dns-search", "ex.org", "--dns-option", "ndots:1", "--host", "h1:1.2.3.4",
    "--stop-signal", "SIGINT", "--stop-grace-period", "7s", "--log-driver", "json-file", "--log-opt", "max-size=1m",
    "--health-cmd", "true", "--health-interval", "1s", "--health-retries", "3", "--entrypoint", "sh -c",
    "--oom-score-adj", "100", "--constraint", "node.hostname==w1", "--replicas-max-per-node", "2",
]  # fmt: skip


def docker(cluster: Cluster, *arguments: str) -> str:
    """Run the real docker command on the manager's socket.

    Some flags need version 1.46 of the API. Without DOCKER_API_VERSION, the command would use the version of Debian's
    engine, which is older.
    """
    command = ("env", "DOCKER_API_VERSION=1.46", "docker", "-H", SOCKET)
    return cluster.host("m1").run(*command, *arguments, timeout=120).stdout.decode()


def on_engine(cluster: Cluster, task: Any, *arguments: str) -> str:
    """Run the real docker command on the engine of the task's node."""
    names = {node["ID"]: name for name, node in cluster.nodes().items()}
    return cluster.host(names[task["NodeID"]]).run("docker", *arguments).stdout.decode()


def container_of(cluster: Cluster, task: Any) -> str:
    """Return the id of the task's container; empty if the container does not run."""
    label = f"label=com.docker.swarm.task.id={task['ID']}"
    return on_engine(cluster, task, "ps", "-q", "--no-trunc", "--filter", label).strip()


def inspect(cluster: Cluster, task: Any) -> Any:
    (details,) = json.loads(on_engine(cluster, task, "inspect", container_of(cluster, task)))
    return details


def test_all_flags_apply_to_the_container(cluster: Cluster) -> None:
    docker(cluster, "service", "create", "--detach", "--name", "full", *ALL_FLAGS, "busybox", "sleep 1000")
    (task,) = cluster.wait_running("full", 1)
    details = inspect(cluster, task)
    config, host = details["Config"], details["HostConfig"]
    assert f"WHO=full.1.{task['ID']} front" in config["Env"]
    assert (config["Hostname"], config["User"], config["WorkingDir"]) == ("w1-1", "1000:1000", "/data")
    assert (config["Labels"]["cl"], config["Tty"]) == ("2", True)
    assert (config["Entrypoint"], config["Cmd"]) == (["sh", "-c"], ["sleep 1000"])
    assert (config["StopSignal"], config["StopTimeout"]) == ("SIGINT", 7)
    assert config["Healthcheck"] == {"Test": ["CMD-SHELL", "true"], "Interval": 10**9, "Retries": 3}
    assert (host["NanoCpus"], host["Memory"], host["PidsLimit"]) == (5 * 10**8, 64 << 20, 100)
    assert (host["CapAdd"], host["CapDrop"], host["GroupAdd"]) == (["CAP_NET_ADMIN"], ["CAP_MKNOD"], ["2000"])
    assert host["Ulimits"] == [{"Name": "nofile", "Hard": 2048, "Soft": 1024}]
    assert (host["Sysctls"], host["Init"], host["ReadonlyRootfs"]) == ({"net.core.somaxconn": "1024"}, True, True)
    assert (host["Dns"], host["DnsSearch"], host["DnsOptions"]) == (["10.0.0.53"], ["ex.org"], ["ndots:1"])
    assert (host["ExtraHosts"], host["OomScoreAdj"]) == (["h1:1.2.3.4"], 100)
    assert host["LogConfig"] == {"Type": "json-file", "Config": {"max-size": "1m"}}
    mounts = {mount["Destination"]: mount for mount in details["Mounts"]}
    assert (mounts["/data"]["Name"], mounts["/host"]["RW"]) == ("vol-1", False)
    (volume,) = json.loads(on_engine(cluster, task, "volume", "inspect", "vol-1"))
    assert volume["Labels"] == {"x": "full"}
    shown = docker(cluster, "service", "inspect", "--pretty", "full")
    assert shown == cluster.pyswarm("m1", "service", "inspect", "--pretty", "full")
    docker(cluster, "service", "rm", "full")


def test_service_on_the_host_network_listens_on_its_node(cluster: Cluster) -> None:
    serve = f"mkdir /www; echo here > /www/index.html; httpd -f -p {PORT + 1} -h /www"
    flags = ["--detach", "--name", "on-host", "--network", "host", "--constraint", "node.hostname==w1"]
    docker(cluster, "service", "create", *flags, "busybox", "sh", "-c", serve)
    assert cluster.answers(cluster.host("w1"), PORT + 1, 1) == {"here"}
    docker(cluster, "service", "update", "--detach", "--network-rm", "host", "on-host")
    wait_for("the port is closed", lambda: fetch(cluster.host("w1").address, PORT + 1) == "")
    docker(cluster, "service", "rm", "on-host")


def test_containers_have_the_clusters_default_log_driver(cluster: Cluster) -> None:
    api = cluster.api("m1")
    swarm = api.get("/swarm")
    spec = {**swarm["Spec"], "TaskDefaults": {"LogDriver": {"Name": "json-file", "Options": {"max-size": "3m"}}}}
    api.post("/swarm/update", spec, {"version": swarm["Version"]["Index"]})
    cluster.pyswarm("m1", "service", "create", "--detach", "--name", "plain", "busybox", "sleep", "1000")
    (task,) = cluster.wait_running("plain", 1)
    assert inspect(cluster, task)["HostConfig"]["LogConfig"] == {"Type": "json-file", "Config": {"max-size": "3m"}}
    cluster.pyswarm("m1", "service", "rm", "plain")


def test_only_healthy_tasks_get_connections(cluster: Cluster) -> None:
    serve = "mkdir /www; hostname > /www/index.html; httpd -f -p 80 -h /www"
    flags = ["--publish", f"{PORT}:80", "--restart-delay", "0s", "--hostname", "{{.Task.ID}}"]
    flags += ["--health-cmd", "test -e /up", "--health-interval", "300ms", "--health-retries", "1"]
    flags += ["--health-start-period", "10m"]
    command = [*flags, "--name", "careful", "busybox", "sh", "-c", serve]
    cluster.pyswarm("m1", "service", "create", "--detach", *command)

    def starting() -> Any:
        live = cluster.tasks("careful", desired_state="running")
        return [task for task in live if task["Status"]["State"] == "starting" and container_of(cluster, task)]

    (first,) = wait_for("a task starts", ignoring_errors(starting))
    assert fetch(cluster.host("m1").address, PORT) == "", "the port must not answer before the task is healthy"
    make_healthy(cluster, first)
    cluster.wait_running("careful", 1)
    wait_for("the first task answers", lambda: fetch(cluster.host("m1").address, PORT) == first["ID"])
    on_engine(cluster, first, "exec", container_of(cluster, first), "rm", "/up")
    (second,) = wait_for("the next task starts", ignoring_errors(starting))
    assert fetch(cluster.host("m1").address, PORT) == ""
    (ended,) = [task for task in cluster.tasks("careful") if task["ID"] == first["ID"]]
    assert ended["Status"]["State"] == "failed"
    assert ended["Status"]["Err"].startswith("unhealthy container: its health check ended with exit code 1")
    make_healthy(cluster, second)
    wait_for("the next task answers", lambda: fetch(cluster.host("m1").address, PORT) == second["ID"])


def make_healthy(cluster: Cluster, task: Any) -> None:
    on_engine(cluster, task, "exec", container_of(cluster, task), "touch", "/up")


def test_udp_port_in_host_mode_answers_on_the_tasks_node(cluster: Cluster) -> None:
    create_echo(cluster, "host-echo", "--publish=mode=host,protocol=udp,published=5353,target=53")
    assert_echoes(cluster, "w1", 5353)


def test_published_udp_port_answers_on_every_node(cluster: Cluster) -> None:
    create_echo(cluster, "echo", "--publish=5454:53/udp")
    for node in ("m1", "w1"):
        assert_echoes(cluster, node, 5454)


def create_echo(cluster: Cluster, name: str, port: str) -> None:
    """Create a service that echoes datagrams, with its only task on w1."""
    echo = "socket(S, PF_INET, SOCK_DGRAM, 0); bind(S, sockaddr_in(53, INADDR_ANY)); "
    echo += "while ($from = recv(S, $text, 100, 0)) { send(S, $text, 0, $from) }"
    programs = [f"--mount=type=bind,source=/{folder},target=/{folder},readonly" for folder in ("usr", "lib", "lib64")]
    flags = ["--name", name, "--constraint", "node.hostname==w1", port, *programs]
    docker(cluster, "service", "create", "--detach", *flags, "busybox", "/usr/bin/perl", "-MSocket", "-e", echo)
    cluster.wait_running(name, 1)


def assert_echoes(cluster: Cluster, node: str, port: int) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(1)
        client.connect((cluster.host(node).address, port))

        def answers() -> bool:
            with suppress(ConnectionRefusedError):  # the program in the container is still starting
                client.send(b"hello")
                return client.recv(100) == b"hello"
            return False

        wait_for(f"{node} answers over UDP", ignoring_errors(answers))
