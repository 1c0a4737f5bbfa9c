"""One virtual machine of 1 GB, with cgroup v2 and systemd, runs out of memory beside a shop."""

import json
import os
import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

import pytest

from tests.support.system.qemu import emulated
from tests.support.system.virtual_machines import ADDRESSES, VirtualMachines, virtual_machines
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.alone, pytest.mark.programs("vagrant"), emulated]

_LOAD_SECONDS = int(os.environ.get("PYSWARM_FULL_SECONDS", "120"))
_TIMEOUT = 1200
_WORKERS = "for n in $(seq 150); do dd if=/dev/zero bs=10M count=1 | sleep 1d & sleep 0.3; done; wait"
"""Outlives the kills of its processes, each of which is much smaller than the shop."""
_CREATE = "pyswarm service create --detach --no-resolve-image --restart-condition none --stop-grace-period 1s"
with_the_engine = pytest.mark.parametrize("server", ["docker"], indirect=True)
with_each_executor = pytest.mark.parametrize("server", ["docker", "native"], indirect=True)


class Server:
    def __init__(self, machines: VirtualMachines) -> None:
        self._machines = machines

    def run(self, script: str) -> str:
        return self._machines.on("m1", script)

    def until(self, script: str) -> str:
        """Repeat the script until it has an output, and return that."""
        return wait_for(script, lambda: time.sleep(3) or self.run(f"{script} || true"), _TIMEOUT)

    def mebibytes(self, name: str) -> int:
        return int(self.run(f"grep ^{name}: /proc/meminfo").split()[1]) >> 10

    @contextmanager
    def service(self, name: str, arguments: str) -> Iterator[None]:
        self.run(f"{_CREATE} --name {name} {arguments}")
        try:
            yield
        finally:
            self.run(f"pyswarm service rm {name}")

    @contextmanager
    def surviving_shop(self, mebibytes: int) -> Iterator[None]:
        """Run a task with one process of this size, and check that it and the daemon outlive the block."""
        hold = f"/bin/dd if=/dev/zero bs={mebibytes}M count=1"
        pids = "pgrep -ox dd; systemctl show --property MainPID pyswarm"
        with self.service("shop", f"busybox sh -c '{hold} | (head -c 1; sleep 2d)'"):
            self.until("pgrep -xf 'sleep 2d'")
            before = self.run(pids)
            yield
            assert self.run(pids) == before
        self.until("! pgrep -ox dd >/dev/null && echo gone")

    @contextmanager
    def swap(self) -> Iterator[None]:
        self.run("fallocate -l 200M /swap; chmod 600 /swap; mkswap /swap; swapon /swap")
        try:
            yield
        finally:
            self.run("swapoff /swap")


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """Start a machine with the executor that the parameter names."""
    with virtual_machines() as machines:
        machines.vagrant("up", "m1")
        # With swap, the kernel would split the shop's huge pages, and free their zeros.
        machines.on("m1", "echo never >/sys/kernel/mm/transparent_hugepage/enabled")
        if request.param == "native":
            machines.on("m1", "pyswarm leave --force; /pyswarm/vagrant/install native")
            machines.on("m1", f"pyswarm init --advertise-addr {ADDRESSES['m1']} --executor native")
        yield Server(machines)


@with_the_engine
@pytest.mark.parametrize(
    ("builder", "step"),
    [("auto", "dd if=/dev/zero of=/dev/null bs=800M count=1"), ("node", _WORKERS)],
    ids=["one-process", "many-processes"],
)
def test_build_that_lacks_memory_fails_and_says_so(server, builder, step) -> None:
    server.run("echo -500 >/proc/$(pidof dockerd)/oom_score_adj")  # as in Docker's own unit
    server.run("mkdir -p blog; echo 'services: {app: {build: .}}' >blog/compose.yml")
    server.run(f"printf 'FROM busybox\\nRUN %s' {shlex.quote(step)} >blog/Dockerfile")
    with server.surviving_shop(server.mebibytes("MemAvailable") * 3 // 5):
        output = server.run(f"cd blog; ! pyswarm stack deploy --resolve-image never --builder {builder} 2>&1")
    assert "ran out of memory: run the command with `--builder client`" in output


@with_the_engine
def test_postgresql_under_load_on_a_full_server_is_left_alone(server) -> None:
    """The tables are larger than the remaining page cache."""
    with server.service("db", "--env POSTGRES_PASSWORD=test postgres:17"):
        inside = "pyswarm exec --user postgres db"
        server.until("pgrep -x postgres")
        server.until(f"{inside} pg_isready --host 127.0.0.1 | grep accepting")
        server.run(f"{inside} pgbench --initialize --init-steps dtGp --scale 10 --unlogged-tables")
        total = server.mebibytes("MemTotal")
        with server.surviving_shop(server.mebibytes("MemAvailable") - total // 12):  # the kernel's estimate is low
            assert server.mebibytes("MemAvailable") < total // 8
            output = server.run(f"{inside} pgbench --no-vacuum --client 4 --rate 10 --time {_LOAD_SECONDS}")
            print(output, server.run("free -m; cat /proc/pressure/memory"))
    assert "number of failed transactions: 0 " in output


@with_each_executor
def test_release_without_memory_for_two_never_kills_the_serving_task(server) -> None:
    hold = f"/bin/dd if=/dev/zero of=/held bs={server.mebibytes('MemAvailable') * 7 // 10}M count=1"
    script = f"mkfifo /held; (head -c 1 >/dev/null; httpd -f) </held & exec {hold}"
    web = {"image": "busybox", "command": ["sh", "-c", script], "ports": ["8089:80"]}
    web["x-autoscale"] = {"replicas": "1-2", "cpu": "100"}  # one replica, whose order the plan chooses by the memory

    def deploy(version: int, **update: str) -> str:
        changes = {"environment": {"V": version}, "deploy": {"update_config": update}}
        file = shlex.quote(json.dumps({"services": {"web": web | changes}}))
        return server.run(f"echo {file} | pyswarm stack deploy --resolve-image never -c - big 2>&1 || true")

    try:
        assert "Release 1 succeeded" in deploy(1)
        output = deploy(2)
        assert "is down while it restarts: one more task needs about" in output
        assert "Release 2 succeeded" in output
        assert "OOM" not in server.run("pyswarm service ps --no-trunc big_web")
        serving = server.run("pgrep -x dd")
        assert "its node ran out of memory" in deploy(3, order="start-first")
        assert server.run("pgrep -x dd") == serving
        assert server.run(f"cat /proc/{serving}/oom_score_adj") == "0"
    finally:
        server.run("pyswarm stack rm big")
        server.until("! pgrep -ox dd >/dev/null && echo gone")


@with_each_executor
@pytest.mark.parametrize("has_swap", [False, True], ids=["no-swap", "swap"])
def test_task_of_many_small_processes_ends_as_a_whole(server, has_swap) -> None:
    with (
        server.swap() if has_swap else nullcontext(),
        server.surviving_shop(server.mebibytes("MemAvailable") * 3 // 5),
        server.service("pool", f"busybox sh -c '{_WORKERS}'"),
    ):
        error = server.until("pyswarm service ps --no-trunc --format '{{.Error}}' pool")
        assert "its node ran out of memory (OOM), and ended this task" in error
        assert "m1 ran out of memory, and ended pool.1" in server.run("pyswarm service explain pool || true")
