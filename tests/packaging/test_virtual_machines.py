"""The life of a cluster from `vagrant up`, on Debian 13's kernel with cgroup v2, systemd and AppArmor.

m1 and w1 have the Docker Engine, and w2 is native.
"""

import json
import re
import secrets
import shlex
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from itertools import cycle

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.guides import DOMAIN, Reader
from tests.support.lab.cluster import CONFIG
from tests.support.processes.emulated_hungry_tasks import TAKE_MEMORY
from tests.support.servers.pebble import run_pebble
from tests.support.servers.s3 import GUIDE_KEYS, run_s3
from tests.support.system.qemu import emulated
from tests.support.system.virtual_machines import ADDRESSES, NATIVE, VirtualMachines, virtual_machines

pytestmark = [pytest.mark.lab, pytest.mark.alone, pytest.mark.programs("vagrant", "micromamba"), emulated]

with_each_executor = pytest.mark.parametrize("node", ["w1", NATIVE])
_CREATE = "pyswarm service create --no-resolve-image --init --restart-condition none"
_DEPLOY = "pyswarm stack deploy --resolve-image never --timeout 30m"
_DOCKERFILE = """
FROM postgres:17 AS client
RUN mkdir /out && cp --parents -L /usr/local/bin/psql $(ldd /usr/local/bin/psql | grep -o '/[^ ]*') /out
FROM busybox
COPY --from=client /out /
WORKDIR /app
COPY . .
CMD ["./serve"]
"""
"""The shop with only the database's client, because an emulated node needs a minute for each 20 MB of an image."""
_SLOWER = {
    "interval: 5s": "interval: 60s, start_interval: 30s",
    "image: postgres:17": "image: postgres:17\n    deploy: {placement: {constraints: [node.hostname==w2]}}",
    "--health-interval 2s": "--health-interval 30s --health-retries 20",
    "pyswarm stack deploy": _DEPLOY,
    "service create": "service create --no-resolve-image",
}
"""Changes of the guide. A health check takes seconds of CPU time here, and the machines reach no registry.

The manager has no CPU time left for the database: its engine needs more than its limit of 30 s to start a check.
"""
_ONE_MANAGER = {"--role manager ": "", " m2 ": " w1 ", " m3 ": " w2 ", "Reachable": "", " m... ": " ... "}
_OWN_PROCESSES = "for name in '[p]yswarm daemon' '[i]ngress.relay' '^[^ ]*haproxy .*-W'; do pgrep -of \"$name\"; done"


@pytest.fixture(scope="module")
def machines() -> Iterator[VirtualMachines]:
    with virtual_machines() as found:
        found.vagrant("up")
        yield found


@pytest.fixture(scope="module")
def reader(machines: VirtualMachines) -> Iterator[Reader]:
    outside = str(CONFIG.subnet[1])
    with run_pebble(outside) as pebble, run_s3(outside, "backups") as bucket:
        del machines.laptop.environment["PYSWARM_SSH_PERSIST"]  # the logins end with the machines
        found = Reader(machines.laptop, pebble, list(ADDRESSES.values()), timeout=2400)
        found.replacements |= {"https://s3.example.com": bucket.url, **GUIDE_KEYS, **_SLOWER, **_ONE_MANAGER}
        (found.shop / "Dockerfile").write_text(_DOCKERFILE)
        sql = found.shop / "sql"
        sql.write_text(sql.read_text().replace("PGCONNECT_TIMEOUT=2", ""))  # the login's hashes take longer here
        yield found


@pytest.fixture(scope="module")
def shop(reader: Reader) -> None:
    """Follow the first guide, which deploys the shop with a route and a backup target."""
    reader.follow("first-application", {})


def visit(node: str, orders: int = 2) -> str:
    """Return a command that succeeds if the node serves the shop."""
    curl = f"curl -sS -m 120 --connect-to ::{ADDRESSES[node]} https://{DOMAIN}"
    return f"{curl} | grep -x 'Shop version 1: {orders} orders'"


@contextmanager
def service(reader: Reader, name: str, node: str, arguments: str) -> Iterator[None]:
    try:
        reader.do(f"{_CREATE} --name {name} --constraint node.hostname=={node} {arguments}")
        yield
    finally:
        reader.do(f"pyswarm service ps --no-trunc {name}; pyswarm service rm {name}")


def error_of(reader: Reader, name: str) -> str:
    """Wait until the service's task has failed, and return its error."""
    command = f"pyswarm service ps --no-trunc --format '{{{{.CurrentState}}}} {{{{.Error}}}}' {name} | grep ^Failed"
    reader.repeat(command)
    return reader.do(command)


@pytest.mark.parametrize("node", ADDRESSES)
def test_machine_has_debian_13_with_cgroup_v2_and_serves_the_published_port(machines, reader, node) -> None:
    kernel, cgroups, first = machines.on(node, "uname -r; stat -fc %T /sys/fs/cgroup; cat /proc/1/comm").split()
    assert ("+deb13" in kernel, cgroups, first) == (True, "cgroup2fs", "systemd")
    reader.repeat(f"curl -fs -m 60 http://{ADDRESSES[node]}:8080")


def test_first_guide_works(reader, shop) -> None:
    for node in ADDRESSES:
        reader.do(visit(node))


@with_each_executor
def test_router_is_confined_by_apparmor(machines, shop, node) -> None:
    profile = machines.on(node, "cat /proc/$(pgrep -of '^[^ ]*haproxy .*-W')/attr/current")
    assert profile == ("pyswarm-default (enforce)" if node == NATIVE else "docker-default (enforce)")


def test_failed_release_is_reverted_and_no_visit_fails(machines, reader, shop) -> None:
    (reader.shop / "version").write_text("3")
    with ThreadPoolExecutor() as pool:
        deployment = pool.submit(reader.do, _DEPLOY, exit_code=1)
        for node in cycle(ADDRESSES):
            reader.do(visit(node))
            if wait([deployment], timeout=10).done:
                break
    assert "cannot find the module reviews" in deployment.result()
    assert "Release 2 was reverted: release 1 serves" in deployment.result()


@with_each_executor
def test_stats_show_the_memory_of_a_task_and_its_limit_ends_it(reader, node) -> None:
    script = "dd if=/dev/zero bs=20M count=1 | sleep 9999 & until [ -e /grow ]; do sleep 2; done; exec tail /dev/zero"
    with service(reader, "limited", node, f"--limit-memory 64M busybox sh -c '{script}'"):
        usage = json.loads(reader.do("pyswarm stats --no-stream --format json limited"))
        assert re.fullmatch(r"2\d(\.\d+)? ?MiB / 64 ?MiB", usage["MemUsage"])
        reader.run("pyswarm exec limited touch /grow")  # the task may end first
        assert "(OOM)" in error_of(reader, "limited")


@with_each_executor
def test_backup_pauses_a_task_and_resumes_it(machines, reader, shop, node) -> None:
    volume = f"notes-{node}"
    with service(reader, "writer", node, f"--mount src={volume},dst=/data busybox sleep 4321"):
        pid = machines.on(node, "pgrep -xf 'sleep 4321'")
        events = machines.on(node, f"echo /sys/fs/cgroup$(cut -d: -f3 /proc/{pid}/cgroup)/cgroup.events")
        watch = f"while sleep 0.02; do read -d '' now <{events}; [[ $now != *'frozen 1' ]] || exit 0; done"
        reader.do(f"pyswarm volume update --backup 'offsite every=24h' {volume}")
        with ThreadPoolExecutor() as pool:
            frozen = pool.submit(machines.on, node, f"timeout 900 bash -c {shlex.quote(watch)}")
            assert "Its containers were paused for" in reader.do(f"pyswarm volume backup {volume}")
        frozen.result()
        assert "frozen 0" in machines.on(node, f"cat {events}")


def test_encrypted_network_hides_what_a_plain_one_shows(machines, reader) -> None:
    text = secrets.token_hex()
    serve = f"busybox sh -c 'echo {text} >/tmp/index.html; httpd -f -h /tmp'"
    reader.do("pyswarm network create --opt encrypted hidden; pyswarm network create plain")
    with (
        service(reader, "server", NATIVE, f"--network name=hidden,alias=a --network name=plain,alias=b {serve}"),
        service(reader, "client", "w1", "--network hidden --network plain busybox sleep 1d"),
    ):
        for alias, is_readable in (("a", False), ("b", True)):
            with machines.captured() as capture:
                assert text in reader.do(f"pyswarm exec client wget -qO- http://{alias}")
            assert bool(capture.count(text.encode())) == is_readable


@with_each_executor
def test_systemd_and_apparmor_have_disturbed_nothing(machines, shop, node) -> None:
    check_undisturbed(machines, node)


def check_undisturbed(machines: VirtualMachines, node: str) -> None:
    assert "another program changed" not in machines.on(node, "journalctl --unit pyswarm")
    assert not re.findall(r'apparmor="DENIED".*', machines.on(node, "journalctl _TRANSPORT=kernel _TRANSPORT=audit"))


@with_each_executor
def test_daemon_relay_and_router_outlive_a_task_that_takes_all_memory(machines, reader, shop, node) -> None:
    before = machines.on(node, _OWN_PROCESSES)
    files = (f"/sys/fs/cgroup$(cut -d: -f3 /proc/{pid}/cgroup)/memory.min" for pid in before.split())
    assert [int(size) >> 20 for size in machines.on(node, f"cat {' '.join(files)}").split()] == [128, 32, 64]
    with service(reader, "hungry", node, f"--detach --init=false busybox sh -c '{TAKE_MEMORY}'"):
        assert "(OOM)" in error_of(reader, "hungry")
    assert machines.on(node, _OWN_PROCESSES) == before
    reader.repeat(visit(node))  # the kernel may also have killed a task of the shop


@spoils_fixtures
def test_encrypted_cluster_survives_reboots_and_a_power_cut(machines, reader, shop) -> None:
    assert is_download_readable(machines, reader, "open", "--opt encrypted=false")
    assert not is_download_readable(machines, reader, "usual", "")
    assert reader.do("pyswarm node inspect --format '{{.Tunnel.Implementation}}' m1 w1 w2").split() == 3 * ["kernel"]
    for node in ADDRESSES:
        reader.repeat(f"curl -fs -m 60 http://{ADDRESSES[node]}:8080")
    for node in ("w1", NATIVE):
        check_undisturbed(machines, node)
    node_upgrade_reboots_each_machine(machines, reader)
    row_survives_a_power_cut_of_the_databases_machine(machines, reader)


def is_download_readable(machines, reader, network: str, flags: str) -> bool:
    """Create a network with `flags`, and capture a connection between two of its containers."""
    text = secrets.token_hex()
    serve = f"busybox nc -ll -p 80 -e sh -c 'while :; do yes {text} | head -c 20000; sleep 1; done'"
    reader.do(f"pyswarm network create {flags} {network}")
    with (
        service(reader, "server", NATIVE, f"--network {network} {serve}"),
        service(reader, "client", "w1", f"--network {network} busybox sh -c 'sleep 1d | nc server 80 > /received'"),
    ):
        size = int(reader.do("pyswarm exec client stat -c %s /received"))
        with machines.captured() as capture:
            reader.repeat(f"test $(pyswarm exec client stat -c %s /received) -gt {size + 200_000}")
        return bool(capture.count(text.encode()))


def node_upgrade_reboots_each_machine(machines, reader) -> None:
    def boots() -> set[str]:
        return {machines.on(node, "cat /proc/sys/kernel/random/boot_id") for node in ADDRESSES}

    before = boots()
    reader.do("pyswarm node upgrade --reboot --reboot-delay 0s --yes")
    assert before.isdisjoint(boots())
    for node in ADDRESSES:
        reader.do(visit(node))


def row_survives_a_power_cut_of_the_databases_machine(machines, reader) -> None:
    node = reader.do("pyswarm service ps --filter desired-state=running --format '{{.Node}}' shop_db").strip()
    reader.sql("insert into orders values (3)")
    machines.cut_power(node)
    reader.repeat(f"pyswarm node ls --format '{{{{.Hostname}}}} {{{{.Status}}}}' | grep -x '{node} Down'")
    for other in ADDRESSES.keys() - {node}:
        reader.repeat(f"curl -fs -m 60 http://{ADDRESSES[other]}:8080")
    machines.vagrant("up", node)
    for name in ADDRESSES:
        reader.repeat(visit(name, orders=3))
