"""Commands go on when their manager is lost, and outlast a stall. The tasks run on a worker."""

import os
import re
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from pyswarm.cli.output.progress import Console
from pyswarm.client.deployment.service_calls import send_update
from pyswarm.common.socket_path import CONTEXT_VARIABLE, HOST_VARIABLE, TOKEN_VARIABLE
from tests.support.lab.cluster import SLOW_HEARTBEAT, Cluster, accepts, ignoring_errors, new_hosts
from tests.support.lab.laptops import enable_gateway, new_token
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]

MANAGERS = ("m1", "m2", "m3")
STALL = 15
COUNTER = "i=0; while :; do i=$((i+1)); echo line $i; sleep 0.2; done"
FILE = """
services:
  web:
    image: busybox
    command: [sleep, 1d]
    stop_grace_period: 0s
    volumes: [{volumes}]
    deploy:
      update_config: {{monitor: 1s}}
      placement: {{constraints: [node.labels.{label}==open]}}
"""
_NUMBERS = count()


class Command:
    """A running command of the laptop, with its output in files."""

    def __init__(self, laptop: Laptop, environment: dict[str, str], *words: str) -> None:
        self._out = laptop.folder / f"{next(_NUMBERS)}.out"
        self._err = self._out.with_suffix(".err")
        with self._out.open("w") as out, self._err.open("w") as err:
            self.process = laptop.start(*words, environment=environment, stdout=out, stderr=err)

    @property
    def output(self) -> str:
        return self._out.read_text()

    @property
    def errors(self) -> str:
        return self._err.read_text()

    def shows(self, text: str) -> None:
        wait_for(f"the output has {text!r}", lambda: text in self.output or self.process.poll() is not None)
        assert text in self.output, self.output + self.errors

    def ends_with(self, code: int) -> None:
        assert self.process.wait(150) == code, self.output + self.errors

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


class User:
    """Runs commands in one of three ways, first with the manager `first`."""

    def __init__(self, cluster: Cluster, folder: Path, stack: ExitStack, way: str, first: str) -> None:
        self.stack_name = f"shop{next(_NUMBERS)}"
        self._cluster = cluster
        self._stack = stack
        self._laptop = Laptop(folder)
        self._file = folder / "compose.yml"
        order = sorted(MANAGERS, key=lambda name: name != first)
        self._other = order[1]
        if way == "socket":
            self._environment = {HOST_VARIABLE: cluster.api(first).host}
        elif way == "ssh":
            servers = [stack.enter_context(self._laptop.sshd(cluster.host(name))) for name in order]
            self._laptop.pyswarm("context", "create", "shop", *(server.url for server in servers))
            self._environment = {CONTEXT_VARIABLE: "shop"}
        else:
            self._environment = {TOKEN_VARIABLE: self._link(order)}

    def _link(self, order: list[str]) -> str:
        addresses = tuple(self._cluster.host(name).address for name in order)
        return replace(new_token(self._cluster, "ops"), host=addresses[0], addresses=addresses).text

    def start(self, *words: str) -> Command:
        command = Command(self._laptop, self._environment, *words)
        self._stack.callback(command.close)
        return command

    def deploy(self, *flags: str, volumes: str = "") -> Command:
        """Start a deployment, which waits until `allow_task`."""
        self._file.write_text(FILE.format(label=self.stack_name, volumes=volumes))
        return self.start("stack", "deploy", "--resolve-image=never", "-c", str(self._file), *flags, self.stack_name)

    def allow_task(self) -> None:
        self._cluster.pyswarm(self._other, "node", "update", "--label-add", f"{self.stack_name}=open", "w1")

    def releases(self) -> list[str]:
        found = self._cluster.api(self._other).get(f"/pyswarm/stacks/{self.stack_name}/releases")
        return [release["State"] for release in found]

    def follow_log(self) -> Command:
        command = self.start("service", "logs", "--follow", "--raw", "--tail=3", "counter")
        command.shows("line")
        return command


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with new_hosts(3, 1, native=[*MANAGERS, "w1"]) as made:
        made.form(*SLOW_HEARTBEAT)
        enable_gateway(made)
        made.pyswarm("m1", "user", "add", "ops", "--grant", "admin")
        flags = ("--detach", "--no-resolve-image", "--constraint=node.hostname==w1", "--stop-grace-period=0s")
        made.pyswarm("m1", "service", "create", *flags, "--name=counter", "busybox", "sh", "-c", COUNTER)
        yield made


@pytest.fixture
def cluster(hosts: Cluster) -> Cluster:
    """The cluster, after it has recovered from the last test."""
    for name in MANAGERS:
        wait_for(f"{name} has a leader", ignoring_errors(lambda name=name: hosts.nodes(name)))
        wait_for(f"the gateway of {name} listens", lambda name=name: accepts(hosts.host(name).address, 2376))
    hosts.wait_ready(4)
    hosts.wait_running("counter", 1)
    return hosts


@pytest.fixture
def new_user(cluster, tmp_path):
    with ExitStack() as stack:
        yield lambda way, first: User(cluster, tmp_path / way, stack, way, first)


@contextmanager
def power_cut(cluster: Cluster, name: str) -> Iterator[None]:
    cluster.host(name).poweroff()
    try:
        yield
    finally:
        cluster.host(name).poweron()


@contextmanager
def stopped(cluster: Cluster, name: str) -> Iterator[None]:
    """Stop only the daemon. The host's kernel, SSH server and gateway still respond."""
    pid = cluster.daemon(name)
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def ended(cluster: Cluster, name: str) -> Iterator[None]:
    cluster.stop_daemon(name)
    try:
        yield
    finally:
        cluster.start_daemons(name)


@contextmanager
def cut_off(cluster: Cluster, name: str) -> Iterator[None]:
    """Separate the manager from the other nodes, but not from clients."""
    rules = [(chain, "-p", "tcp", "--dport", "2377", "-j", "DROP") for chain in ("INPUT", "OUTPUT")]
    for rule in rules:
        cluster.host(name).run("iptables", "-I", *rule)
    try:
        yield
    finally:
        for rule in rules:
            cluster.host(name).run("iptables", "-D", *rule)


def numbers_in(log: Command) -> list[int]:
    return [int(number) for number in re.findall(r"line (\d+)\n", log.output)]


def check_log_goes_on(log: Command) -> None:
    """Check that the log gets further lines, and that none is lost or repeated."""
    before = len(numbers_in(log))
    wait_for("further lines", lambda: len(numbers_in(log)) > before + 10 or log.process.poll() is not None)
    assert log.process.poll() is None, log.errors
    numbers = numbers_in(log)
    assert numbers == list(range(numbers[0], numbers[-1] + 1))


@pytest.mark.parametrize("fault", [power_cut, stopped, ended, cut_off])
def test_waiting_commands_go_on_with_another_manager(cluster, new_user, fault):
    lost = cluster.leader()
    users = [new_user(way, lost) for way in ("gateway", "ssh")]
    logs = [user.follow_log() for user in users]
    deployments = [user.deploy("--timeout=5m") for user in users]
    for deployment in deployments:
        deployment.shows("0 out of 1")
    with fault(cluster, lost):
        start = time.monotonic()
        for user in users:
            wait_for("the label is set", ignoring_errors(lambda user=user: user.allow_task() or True))
        for user, deployment, log in zip(users, deployments, logs, strict=True):
            deployment.ends_with(0)
            print(f"deployed after {time.monotonic() - start:.0f} s", deployment.errors, log.errors)
            assert user.releases() == ["succeeded"]
        for log in logs:
            check_log_goes_on(log)
            assert log.errors.count("Reconnecting") == 1, log.errors
        for user in users:
            user.start("service", "ls").ends_with(0)


@pytest.mark.parametrize(("way", "fault"), [("gateway", power_cut), ("ssh", stopped)])
def test_upload_goes_on_with_another_manager(cluster, new_user, tmp_path, way, fault):
    lost = cluster.follower()
    user = new_user(way, lost)
    user.allow_task()
    (tmp_path / way / "data").write_bytes(os.urandom(20_000_000))
    slow = ("INPUT", "-p", "tcp", "-m", "multiport", "--dports", "22,2376", "-m", "connbytes", "--connbytes", "2000000")
    rule = (*slow, "--connbytes-dir", "original", "--connbytes-mode", "bytes", "-j", "DROP")
    cluster.host(lost).run("iptables", "-I", *rule)  # keeps the upload from ending before the fault
    deployment = user.deploy("--detach=false", volumes="./data:/data:ro")
    deployment.shows("sending")
    with fault(cluster, lost):
        deployment.ends_with(0)
        assert user.releases() == ["succeeded"]
    cluster.host(lost).run("iptables", "-D", *rule, check=False)


@pytest.mark.parametrize("is_own", [True, False], ids=["own manager", "leader"])
def test_stall_fails_no_command(cluster, new_user, is_own):
    leader = cluster.leader()
    first = leader if is_own else cluster.follower()
    users = [new_user(way, first) for way in ("socket", "gateway", "ssh")]
    log = users[0].follow_log()
    setup = users[0].deploy("--detach=false")
    users[0].allow_task()
    setup.ends_with(0)
    service = f"{users[0].stack_name}_web"
    runs = [user.start("stack", "run", service, "sh", "-c", "echo begun; sleep 40; exit 7") for user in users]
    for run in runs:
        run.shows("begun")
    with stopped(cluster, leader):
        commands = [user.deploy("--detach=false") for user in users[1:]]
        commands.append(users[0].start("service", "update", "--force", service))
        time.sleep(STALL)
    for user in users[1:]:
        user.allow_task()
    for command in commands:
        command.ends_with(0)
    for run in runs:
        run.ends_with(7)
    assert cluster.api(first).get(f"/services/{service}")["Spec"]["TaskTemplate"]["ForceUpdate"] == 1
    check_log_goes_on(log)


def test_update_that_is_forwarded_to_a_stalled_leader_is_made_once(cluster):
    leader, follower = cluster.leader(), cluster.follower()
    cluster.pyswarm(follower, "service", "create", "--detach", "--no-resolve-image", "--replicas=0", "--name=idle", "x")
    client = cluster.api(follower)
    client.wait_through_outages(print)
    service = client.get("/services/idle")
    service["Spec"]["Labels"] = {"changed": "once"}
    with stopped(cluster, leader):
        send_update(client, service, Console())
    wait_for("the former leader follows", ignoring_errors(lambda: cluster.nodes(leader)))
    stored = client.get("/services/idle")
    assert stored["Spec"]["Labels"] == {"changed": "once"}
    assert not stored["PreviousSpec"]["Labels"]


def test_timeout_holds_if_no_manager_responds(cluster, new_user):
    users = [new_user(way, "m1") for way in ("socket", "gateway", "ssh")]
    deployments = [user.deploy("--timeout=30s") for user in users]
    for deployment in deployments:
        deployment.shows("0 out of 1")
    with ExitStack() as faults:
        start = time.monotonic()
        for name in MANAGERS:
            faults.enter_context(stopped(cluster, name))
        for deployment in deployments:
            deployment.ends_with(1)
            print(f"ended after {time.monotonic() - start:.0f} s", deployment.errors)
            assert "timed out after 30s" in deployment.errors


def test_log_goes_on_after_its_node_was_silent(cluster, new_user):
    log = new_user("socket", "m1").follow_log()
    leader = cluster.leader()
    sessions_before = cluster.sessions(leader, "w1")
    earlier_errors = log.errors  # w1 may have been reconnecting when the command began
    with stopped(cluster, "w1"):
        wait_for("w1 is down", lambda: cluster.nodes()["w1"]["Status"]["State"] == "down")
    check_log_goes_on(log)
    ended_sessions = cluster.sessions(leader, "w1") - sessions_before  # a node that returns may connect twice
    warnings = log.errors.removeprefix(earlier_errors).count("incomplete log from node w1")
    assert 1 <= warnings <= ended_sessions, log.errors
