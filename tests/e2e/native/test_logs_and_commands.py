"""Logs, `exec`, `attach`, `top` and `stats` of tasks on native nodes, through a native manager and one with an engine.

w1 uses crun. w2 has hybrid cgroups where the machine has them, and then uses runc.
"""

import fcntl
import json
import os
import pty
import re
import select
import signal
import socket
import struct
import subprocess
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from core.errors import PyswarmError
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev.init import HYBRID_CGROUPS
from tests.support.lab.cluster import PYSWARM, SERVE, Cluster, end, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

DOCKER = ("docker", "-H", f"unix://{DEFAULT_SOCKET}")
WAYS = [("m1", "w1"), ("m2", "w2"), ("w1", "w1")]
"""The host of the client, and the node of the task. Each node has a task of the service that is named after it."""
Done = subprocess.CompletedProcess[bytes]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(2, 2, native=["m1", "w1", "w2"]) as made:
        if HYBRID_CGROUPS.is_mount():
            made.host("w2").run("mount", "-t", "cgroup2", "cgroup2", str(HYBRID_CGROUPS))
        made.form()
        made.pyswarm("m1", "network", "create", "--driver", "overlay", "inner")
        for node in ("w1", "w2"):
            create(made, node, node, "--network", "inner", script="exec sleep 100000")
        yield made


def create(cluster: Cluster, service: str, node: str, *flags: str, script: str) -> str:
    """Create a service on the node, and return the id of its container."""
    placed = ("--constraint", f"node.hostname=={node}", "--stop-grace-period", "0s", "--no-resolve-image", "--detach")
    cluster.pyswarm("m1", "service", "create", "--name", service, *placed, *flags, "busybox", "sh", "-c", script)
    return container_of(cluster, service)


def container_of(cluster: Cluster, service: str) -> str:
    cluster.wait_running(service, 1, "m2")
    return str(cluster.wait_running(service, 1)[0]["Status"]["ContainerStatus"]["ContainerID"])


def docker(cluster: Cluster, host: str, *arguments: str, check: bool = True, input: bytes = b"") -> Done:
    return cluster.host(host).run(*DOCKER, *arguments, check=check, input=input, timeout=120)


def processes(cluster: Cluster, service: str) -> str:
    return docker(cluster, "m1", "top", container_of(cluster, service), check=False).stdout.decode()


class Terminal:
    def __init__(self, controller: int, process: subprocess.Popen[bytes]) -> None:
        self.controller = controller
        self.process = process
        self.screen = b""

    def resize(self, height: int, width: int) -> None:
        fcntl.ioctl(self.controller, termios.TIOCSWINSZ, struct.pack("4H", height, width, 0, 0))

    def expect(self, text: bytes, typed: bytes = b"") -> None:
        """Wait for `text`, and type `typed` again and again."""

        def is_shown() -> bool:
            os.write(self.controller, typed)
            while select.select([self.controller], [], [], 0.2)[0]:
                self.screen += os.read(self.controller, 1 << 16)
            return text in self.screen

        wait_for(f"the terminal shows {text!r}", is_shown)


@contextmanager
def terminal(cluster: Cluster, host: str, *command: str) -> Iterator[Terminal]:
    """Run the command on a terminal with 31 rows and 97 columns."""
    controller, device = pty.openpty()
    fcntl.ioctl(controller, termios.TIOCSWINSZ, struct.pack("4H", 31, 97, 0, 0))
    arguments = cluster.host(host).command("setsid", "--ctty", "--wait", *command)
    with subprocess.Popen(arguments, stdin=device, stdout=device, stderr=device) as process:
        try:
            yield Terminal(controller, process)
        finally:
            os.close(controller)
            os.close(device)
            if process.poll() is None:
                end(process)


@pytest.mark.parametrize(("host", "node"), WAYS)
def test_exec_passes_streams_and_the_exit_code(cluster: Cluster, host: str, node: str) -> None:
    container, data = container_of(cluster, node), os.urandom(20 << 20)
    done = docker(
        cluster, host, "exec", "-i", container, "sh", "-c", "cat; echo e >&2; exit 7", check=False, input=data
    )
    assert (done.returncode, done.stdout == data, done.stderr) == (7, True, b"e\n")


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_exec_is_confined_like_the_task_and_takes_options(cluster: Cluster, node: str) -> None:
    container = container_of(cluster, node)
    facts = "grep -E '^(Cap|Seccomp:|NoNewPrivs)' /proc/$0/status; cat /proc/$0/cgroup; cut -d' ' -f19 /proc/$0/stat"
    first, own = (docker(cluster, "m1", "exec", container, "sh", "-c", facts, pid).stdout for pid in ("1", "self"))
    assert own == first
    assert own.endswith(b"\n0\n"), "the command has the daemon's priority"
    options = ("-u", "1000:1001", "-w", "/tmp", "-e", "A=b")
    done = docker(cluster, "m1", "exec", *options, container, "sh", "-c", "echo $(id -u) $(id -g) $PWD $A >/dev/stdout")
    assert done.stdout == b"1000 1001 /tmp b\n"


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_exec_reports_a_missing_program_and_does_not_wait_for_children(cluster: Cluster, node: str) -> None:
    container = container_of(cluster, node)
    done = docker(cluster, "m1", "exec", container, "nothing", check=False)
    assert done.returncode == 126
    assert b"nothing" in done.stdout
    assert b"not found" in done.stdout
    assert docker(cluster, "m1", "exec", container, "sh", "-c", "sleep 1000 & echo a").stdout == b"a\n"
    docker(cluster, "m1", "exec", "--detach", container, "sh", "-c", "seq 100000; sleep 2000")
    wait_for("the detached command has written its output", lambda: " sleep 2000\n" in processes(cluster, node))


@pytest.mark.parametrize(
    ("host", "node", "program"), [*((host, node, DOCKER) for host, node in WAYS), ("m1", "w2", (PYSWARM,))]
)
def test_exec_has_a_terminal_with_the_clients_size(
    cluster: Cluster, host: str, node: str, program: tuple[str, ...]
) -> None:
    with terminal(cluster, host, *program, "exec", "-it", container_of(cluster, node), "sh") as shell:
        shell.expect(b"# ")
        shell.expect(b"31 97", b"stty size\n")
        shell.resize(40, 120)
        shell.expect(b"40 120", b"stty size\n")
        os.write(shell.controller, b"seq 20000; exit 5\n")
        shell.expect(b"19999\r\n20000\r\n")
        assert shell.process.wait(60) == 5


def test_attach_reaches_the_first_process(cluster: Cluster) -> None:
    container = create(cluster, "ticks", "w1", script="while sleep 0.1; do echo out; echo err >&2; done")
    command = cluster.host("m2").command(*DOCKER, "attach", "--no-stdin", container)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as attached:
        assert (attached.stdout.readline(), attached.stderr.readline()) == (b"out\n", b"err\n")
        docker(cluster, "m2", "kill", container)
        assert attached.wait(60) == 137
    cluster.pyswarm("m1", "service", "rm", "ticks")


def test_attach_has_the_terminal_and_the_input(cluster: Cluster) -> None:
    container = {"Image": "busybox", "Command": ["sh"], "TTY": True, "OpenStdin": True}
    template = {"ContainerSpec": container, "Placement": {"Constraints": ["node.hostname==w1"]}}
    cluster.api("m1").post("/services/create", {"Name": "shell", "TaskTemplate": template})
    with terminal(cluster, "m1", *DOCKER, "attach", container_of(cluster, "shell")) as shell:
        shell.expect(b"31 97", b"stty size\n")
        os.write(shell.controller, b"\x10")
        shell.expect(b"")
        os.write(shell.controller, b"\x11")
        shell.process.wait(60)
    with terminal(cluster, "m2", *DOCKER, "attach", container_of(cluster, "shell")) as shell:
        shell.expect(b"42", b"echo $((6*7))\n")
        os.write(shell.controller, b"exit 3\n")
        assert shell.process.wait(60) == 3
    cluster.pyswarm("m1", "service", "rm", "shell")


@pytest.mark.parametrize(("host", "node"), WAYS)
def test_top_stats_and_inspect_describe_the_container(cluster: Cluster, host: str, node: str) -> None:
    container = container_of(cluster, node)
    top = docker(cluster, host, "top", container, "-o", "pid,args").stdout.decode()
    assert "sleep 100000" in top
    assert "conmon" not in top
    stats = json.loads(docker(cluster, host, "stats", "--no-stream", "--format", "{{json .}}", container).stdout)
    assert int(stats["PIDs"]) >= 1
    assert not stats["MemUsage"].startswith("0B")
    (details,) = json.loads(docker(cluster, host, "container", "inspect", container).stdout)
    assert details["State"]["Running"]
    assert details["Config"]["Labels"]["com.docker.swarm.service.name"] == node
    address = details["NetworkSettings"]["Networks"]["inner"]["IPAddress"]
    assert address.encode() in docker(cluster, host, "exec", container, "ip", "address").stdout


def test_pyswarm_stats_include_native_tasks(cluster: Cluster) -> None:
    rows = cluster.pyswarm("m2", "stats", "--no-stream")
    assert "w1" in rows
    assert "w2" in rows


def test_metrics_and_port_forward_reach_native_tasks(cluster: Cluster) -> None:
    create(cluster, "web", "w1", script=SERVE)
    metrics = cluster.host("w1").run("curl", "--silent", "http://127.0.0.1:9377/metrics").stdout.decode()
    assert re.search(r'^container_memory_usage_bytes\{.*service_name="web".*\} [1-9]', metrics, re.MULTILINE)
    with subprocess.Popen(cluster.host("m1").command(PYSWARM, "port-forward", "web", "8099:80")) as forwarding:
        try:
            fetch = ("curl", "--silent", "http://127.0.0.1:8099")
            name = wait_for("the task responds", lambda: cluster.host("m1").run(*fetch, check=False).stdout)
        finally:
            end(forwarding)
    assert name == docker(cluster, "m1", "exec", container_of(cluster, "web"), "hostname").stdout
    cluster.pyswarm("m1", "service", "rm", "web")


def test_invalid_requests_get_an_error_that_names_the_problem(cluster: Cluster) -> None:
    api, place = cluster.api("w1"), f"/containers/{container_of(cluster, 'w1')}"
    for path, body, problem in [
        (f"{place}/exec", {"Cmd": []}, "No exec command"),
        (f"{place}/exec", {"Cmd": "ls"}, "Cmd"),
        (f"{place}/exec", {"Cmd": ["ls"], "User": "nobody-here"}, "nobody-here"),
        (f"{place}/exec", {"Cmd": ["ls"], "WorkingDir": "relative"}, "relative"),
        (f"{place}/exec", {"Cmd": ["ls"], "ConsoleSize": [1]}, "ConsoleSize"),
        (f"{place}/kill?signal=NOTHING", None, "invalid signal"),
        (f"{place}/resize?h=-1&w=1", None, "invalid h"),
        ("/containers/nothing/exec", {"Cmd": ["ls"]}, "No such container"),
        (f"/exec/{'0' * 64}/start", {}, "No such exec"),
        ("/volumes/create", {"Name": "../out"}, "invalid name"),
        ("/volumes/create", {"Name": "a", "Driver": "nfs"}, "only the volume driver local"),
    ]:
        with pytest.raises(PyswarmError, match=problem):
            api.post(path, body)
    exec_id = api.post(f"{place}/exec", {"Cmd": ["true"]})["Id"]
    api.post(f"/exec/{exec_id}/start", {"Detach": True})
    with pytest.raises(PyswarmError, match="already been started"):
        api.post(f"/exec/{exec_id}/start", {"Detach": True})


def test_follow_loses_and_repeats_no_line_across_rotations(cluster: Cluster) -> None:
    lines = 60_000
    script = (
        f"until [ -e /go ]; do sleep 0.1; done; for i in $(seq 1 1000 {lines}); do seq $i $((i+999)); sleep 0.2; done"
    )
    limits = ("--log-driver", "json-file", "--log-opt", "max-size=200k", "--log-opt", "max-file=4")
    container = create(cluster, "count", "w1", *limits, script=f"echo 0; {script}; sleep 1000")
    command = cluster.host("m2").command(PYSWARM, "service", "logs", "--follow", "--raw", "count")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as following:
        try:
            assert following.stdout.readline() == b"0\n"
            docker(cluster, "m1", "exec", container, "touch", "/go")
            for number in range(1, lines + 1):
                assert following.stdout.readline() == b"%d\n" % number
        finally:
            end(following)
    folder = cluster.host("w1").path("/var/lib/pyswarm/native/containers") / cluster.running("count")[0]["ID"]
    wait_for("four files are left", lambda: len(list(folder.glob("log.*"))) == 4)
    assert not (folder / "log.0").exists()
    kept = [int(line) for line in cluster.pyswarm("m1", "service", "logs", "--raw", "count").split()]
    assert kept == list(range(kept[0], lines + 1))
    assert docker(cluster, "m1", "logs", "--tail", "2", container).stdout == b"59999\n60000\n"
    cluster.pyswarm("m1", "service", "rm", "count")


def test_driver_journald_also_writes_to_the_journal(cluster: Cluster) -> None:
    folder = cluster.host("w1").path("/run/systemd/journal")
    folder.mkdir(parents=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(str(folder / "socket"))
        journal.settimeout(60)
        create(cluster, "journal", "w1", "--log-driver", "journald", "--log-opt", "tag=mine", script="echo a; sleep 99")
        while b"CONTAINER_TAG=mine" not in (entry := journal.recv(1 << 16)):
            pass
    assert entry.startswith(b"MESSAGE")
    assert docker(cluster, "m1", "logs", container_of(cluster, "journal")).stdout == b"a\n"
    cluster.pyswarm("m1", "service", "rm", "journal")


def test_driver_none_keeps_no_log(cluster: Cluster) -> None:
    create(cluster, "silent", "w1", "--log-driver", "none", script="echo a; sleep 1000")
    done = cluster.host("m1").run("pyswarm", "service", "logs", "silent", check=False)
    assert (done.stdout, b"does not support reading" in done.stderr) == (b"", True)
    cluster.pyswarm("m1", "service", "rm", "silent")


def test_socket_of_a_node_without_an_engine_describes_the_node(cluster: Cluster) -> None:
    def output(*arguments: str) -> str:
        done = docker(cluster, "w1", *arguments)
        assert not done.stderr
        return done.stdout.decode()

    assert "pyswarm.executor=native" in output("info")
    assert "Server: pyswarm" in output("version")
    assert output("ps", "--filter", "name=w1.1", "--format", "{{.Networks}} {{.Status}}").startswith("inner Up ")
    host = cluster.host("w1")
    host.run(*host.image_program(), "tag", "docker.io/library/busybox:latest", "docker.io/library/other:1")
    assert {"busybox", "other"} <= set(output("images").split())
    output("image", "rm", "other:1")
    assert "other" not in output("images")
    assert {"host", "inner"} <= set(output("network", "ls", "--format", "{{.Name}}").split())
    assert container_of(cluster, "w1") in output("network", "inspect", "inner")
    assert "container start" in output("events", "--since", "1", "--until", "0s", "--filter", "event=start")
    output("volume", "create", "--label", "a=b", "mine")
    assert output("volume", "ls", "--quiet", "--filter", "label=a") == "mine\n"
    assert Path(output("volume", "inspect", "--format", "{{.Mountpoint}}", "mine").strip()).name == "_data"
    output("volume", "rm", "mine")
    assert output("volume", "ls", "--quiet") == ""


def test_calls_that_need_an_engine_say_what_to_do(cluster: Cluster) -> None:
    container = container_of(cluster, "w1")
    for host, command, advice in [
        ("w1", ("run", "busybox", "true"), "--executor docker"),
        ("w1", ("pull", "busybox"), "--executor docker"),
        ("w1", ("rm", "--force", container), "--executor docker"),
        ("w1", ("network", "create", "local"), "--executor docker"),
    ]:
        assert advice in docker(cluster, host, *command, check=False).stderr.decode(), command


def test_task_that_mounts_dockers_socket_gets_the_clusters_api(cluster: Cluster) -> None:
    mount = ("--mount", "type=bind,source=/var/run/docker.sock,target=/docker.sock")
    create(cluster, "client", "m1", *mount, script="sleep 1000")
    pid = cluster.running("client")[0]["Status"]["ContainerStatus"]["PID"]
    listed = cluster.host("m1").run("docker", "-H", f"unix:///proc/{pid}/root/docker.sock", "service", "ls")
    assert b"client" in listed.stdout
    cluster.pyswarm("m1", "service", "rm", "client")


@pytest.mark.parametrize("victim", ["client", "daemon"])
def test_command_of_a_remote_user_ends_without_its_client_or_daemon(cluster: Cluster, victim: str) -> None:
    container = container_of(cluster, "w1")
    command = cluster.host("m1").command(PYSWARM, "exec", "w1", "sh", "-c", "echo begun; sleep 4321; true")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as client:
        assert client.stdout.readline() == b"begun\n"
        wait_for("the command runs", lambda: "sleep 4321" in processes(cluster, "w1"))
        if victim == "client":
            end(client)
        else:
            os.kill(cluster.daemon("w1"), signal.SIGKILL)
            wait_for("the daemon has ended", ignoring_errors(lambda: not cluster.api("w1").is_up()))
            cluster.start_daemons("w1")
    has_ended = ignoring_errors(lambda: "sleep 100000" in (top := processes(cluster, "w1")) and "4321" not in top)
    wait_for("only the task's own processes run", has_ended)
    assert container_of(cluster, "w1") == container
