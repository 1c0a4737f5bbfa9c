"""`pyswarm check`, and the warnings of `pyswarm init`, on machines that are network namespaces."""

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.tunnels import PORT
from pyswarm.daemon.node.state import NODE_FILE
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve
from tests.support.servers.engine import PrivateEngine
from tests.support.system.namespaces import Hosts, Namespace, run, udp_server
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

FIREWALL = "add table inet office; add chain inet office fw { type filter hook forward priority 0; policy drop; }"
CLOSED = (
    "add table inet closed; add chain inet closed fw { type filter hook input priority 0; }; "
    "add rule inet closed fw tcp dport 7947 drop; add rule inet closed fw udp dport 7948 drop"
)


@pytest.fixture
def hosts() -> Iterator[tuple[Namespace, Namespace]]:
    """Return two machines that reach each other."""
    with ExitStack() as stack:
        found = Hosts(stack)
        yield found.host(1), found.host(2)


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[FakeEngine]:
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
        engine.responses["/info"] = {"ID": "engine", "ServerVersion": "26.1.5", "CgroupVersion": "2"}
        yield engine


async def pyswarm(host: Namespace, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pyswarm", *arguments]
    return await asyncio.wrap_future(host.begin(subprocess.run, command, capture_output=True, text=True))


async def check(host: Namespace, engine: FakeEngine, folder: Path, *arguments: str) -> tuple[int, dict[str, list[str]]]:
    """Return the exit code, and a dictionary with the details of the findings.

    Each key consists of a check's name and a status, like `reach ok`.
    """
    flags = ("--engine", engine.url, "--state-dir", str(folder), "--format", "json")
    done = await pyswarm(host, "--host", f"unix://{folder}/pyswarm.sock", "check", *flags, *arguments)
    assert done.stderr == ""
    found: dict[str, list[str]] = {}
    for finding in map(json.loads, done.stdout.splitlines()):
        found.setdefault(f"{finding['Check']} {finding['Status']}", []).append(finding["Details"])
    return done.returncode, found


async def test_check_finds_problems_on_this_machine_and_on_the_way_to_another_machine(hosts, engine, tmp_path):
    own, other = hosts
    code, found = await check(own, engine, tmp_path / "state", "192.168.55.2")
    assert code == 0, found
    assert len(found["reach ok"]) == 4
    assert not (tmp_path / "state").exists()
    assert "node warning" not in found

    (tmp_path / NODE_FILE).touch()
    own.ip("link set eth0 mtu 1400")
    own.call(run, "nft", FIREWALL)
    own.call(run, "iptables", "-A", "INPUT", "-p", "tcp", "--dport", "2377:7947", "-j", "DROP")
    other.call(run, "nft", CLOSED)
    with closing(own.call(udp_server, PORT)):
        code, found = await check(own, engine, tmp_path, "192.168.55.2")
    assert code == 1
    assert "its daemon does not run" in found["node warning"][0]
    assert "table `inet office` drops forwarded packets" in found["firewall error"][0]
    assert "incoming packets to port 7947/tcp" in found["firewall error"][1]
    assert "ports 2377/tcp, 2378/tcp, which a manager needs" in found["firewall warning"][0]
    assert "uses port UDP 7948" in found["ports error"][0]
    assert "MTU of 1400" in found["mtu warning"][0]
    tcp, udp = found["reach error"]
    assert "`ufw allow 7947/tcp`" in tcp
    assert "`ufw allow 7948/udp`" in udp


async def test_stock_server_can_be_the_first_node_and_needs_open_ports_only_to_join(hosts, engine, tmp_path):
    own, _ = hosts
    own.set("net.ipv4.conf.all.rp_filter=1", "net.ipv4.conf.default.rp_filter=1", "net.ipv4.ip_forward=0")
    own.call(run, "nft", CLOSED)
    code, found = await check(own, engine, tmp_path)
    assert code == 0, found
    assert "ports 7947/tcp, 7948/udp" in found["firewall warning"][0]
    code, found = await check(own, engine, tmp_path, "192.168.55.2")
    assert code == 1
    assert "ports 7947/tcp, 7948/udp" in found["firewall error"][0]


@pytest.mark.parametrize(("runtime", "status"), [("runc", "ok"), ("broken", "error")])
async def test_check_starts_a_container_and_leaves_none(hosts, tmp_path, runtime, status):
    options = f"--add-runtime broken=/bin/false --default-runtime {runtime} --bridge none --iptables=false"
    with closing(PrivateEngine(options)) as engine:
        code, found = await check(hosts[0], engine, tmp_path)
        (details,) = found[f"containers {status}"]
        assert (code, "update runc" in details) == ((1, True) if status == "error" else (0, False)), found
        listing = ["docker", "--host", engine.url, "ps", "-aq"]
        await eventually("the container is removed", lambda: not subprocess.check_output(listing))


async def test_check_shows_the_problems_of_the_daemon_and_a_swarm_of_the_engine(hosts, engine, tmp_path):
    engine.responses["/info"] |= {"Swarm": {"LocalNodeState": "active"}}
    node = FakeNode()
    node.local = replace(node.local, error="this node was removed", warnings=("port 80 cannot be served",))
    async with serve(node, tmp_path / "pyswarm.sock"):
        code, found = await check(hosts[0], engine, tmp_path)
    assert code == 1
    assert (found["node error"], found["node warning"]) == (["this node was removed"], ["port 80 cannot be served"])
    assert "`pyswarm migrate --help`" in found["engine warning"][0]


async def test_init_warns_of_problems_but_succeeds(hosts, engine, tmp_path):
    own, _ = hosts
    own.call(run, "nft", FIREWALL)
    node = FakeNode()
    node.engine_url = engine.url
    async with serve(node, tmp_path / "pyswarm.sock"):
        done = await pyswarm(own, "--host", f"unix://{tmp_path}/pyswarm.sock", "init")
    assert done.returncode == 0
    assert "WARNING: the firewall in nftables' table `inet office` drops forwarded packets" in done.stderr
    assert done.stdout.startswith("Swarm initialized")
