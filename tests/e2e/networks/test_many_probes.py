"""The real prober and its socket, with many networks and nodes. One namespace responds for all other nodes."""

import asyncio
import socket
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, closing
from pathlib import Path

import pytest

from core.linux.nftables import Nftables
from core.model import NetworkPeer, NetworkSettings
from tests.support.system.namespaces import Hosts, Namespace, run
from worker.network.peers import frames
from worker.network.peers.link import FAST_PERIOD, UNREACHABLE_AFTER
from worker.network.peers.prober import AgentQueries, Prober
from worker.network.peers.responder import Responder
from worker.network.plan import device_name, mac_of
from worker.network.state import KnownNetwork

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(300)]

NETWORK_IDS = [f"net{number}" for number in range(1000)]
MOST_PROBES_A_SECOND = 300 / FAST_PERIOD
LONG_ENOUGH = UNREACHABLE_AFTER + 2
"""Seconds after which a prober that counts a fault against its peers would avoid them."""


def task_on(node: int) -> NetworkPeer:
    address = f"10.0.0.{node + 2}"
    return NetworkPeer(f"web.{node}", (address,), f"n{node}", address, "web", serving=True, responds_to_probes=True)


class World:
    """The node n0 is `near`. Each network has a VXLAN device there, and one in `far`."""

    def __init__(self, near: Namespace, far: Namespace) -> None:
        self.near = near
        self.far = far

    def run(self, story: Callable[[], Awaitable[None]]) -> None:
        self.near.call(asyncio.run, story())

    def cut(self, match: str = "") -> None:
        """Lose the packets to other nodes that `match`."""
        chain = f"type filter hook prerouting priority 0; {match} drop;"
        self.far.call(run, "nft", f"table ip provider {{ chain lossy {{ {chain} }}; }}")

    def reconnect(self) -> None:
        self.far.call(run, "nft", "add table ip provider; delete table ip provider")


def sent_packets() -> int:
    lines = Path("/proc/thread-self/net/dev").read_text().splitlines()
    return next(int(line.split()[10]) for line in lines if "eth0:" in line)


def add_devices(host: Namespace, remote: str) -> None:
    host.set("net.ipv6.conf.default.disable_ipv6=1")
    lines = (
        f"link add {device_name(network_id)} up type vxlan id {vni} remote {remote} dstport 4789 nolearning"
        for vni, network_id in enumerate(NETWORK_IDS, 1)
    )
    subprocess.run(["ip", "-n", host.name, "-batch", "-"], input="\n".join(lines), text=True, check=True)


def respond() -> None:
    names = map(device_name, NETWORK_IDS)
    devices = tuple(frames.Device(name, socket.if_nametoindex(name), 1450) for name in names)
    with closing(Nftables()) as nftables:
        Responder(nftables).apply(devices, frames.task_mask(task_on(node).task_id for node in range(101)))


@pytest.fixture(scope="module")
def _world() -> Iterator[World]:
    with ExitStack() as stack:
        hosts = Hosts(stack)
        near, far = hosts.host(1), hosts.host(2)
        add_devices(near, "192.168.55.2")
        add_devices(far, "192.168.55.1")
        far.call(respond)
        yield World(near, far)


@pytest.fixture
def world(_world: World) -> Iterator[World]:
    yield _world
    _world.reconnect()


@asynccontextmanager
async def probing(networks: int, nodes: int, has_leader: Callable[[], bool] = lambda: True) -> AsyncIterator[Prober]:
    """Run a prober that shares each network with all other nodes."""
    peers = {peer.task_id: peer for peer in map(task_on, range(nodes + 1))}
    with closing(Nftables()) as nftables:
        prober = Prober("n0", Responder(nftables), AgentQueries(lambda _: False, has_leader), lambda: None)
        prober.follow({key: KnownNetwork(key, NetworkSettings(key), peers) for key in NETWORK_IDS[:networks]})
        await prober.respond()
        async with asyncio.TaskGroup() as group:
            running = group.create_task(prober.run())
            await asyncio.sleep(1.5)
            yield prober
            running.cancel()


async def until_avoided(prober: Prober, count: int) -> None:
    async with asyncio.timeout(30):
        while len(prober.unusable) != count:
            prober.unusable_changed.clear()
            await prober.unusable_changed.wait()


@pytest.mark.parametrize(("networks", "nodes"), [(1000, 1), (20, 100)])
def test_clients_leave_during_an_outage_and_return_after_it(world: World, networks: int, nodes: int) -> None:
    async def story() -> None:
        async with probing(networks, nodes) as prober:
            began, before = time.monotonic(), sent_packets()
            world.cut()
            await until_avoided(prober, networks * nodes)
            world.reconnect()
            await until_avoided(prober, 0)
            assert sent_packets() - before < MOST_PROBES_A_SECOND * (time.monotonic() - began)

    world.run(story)


@pytest.mark.parametrize(("networks", "nodes"), [(1000, 1), (20, 100)])
def test_short_outage_leaves_no_task_avoided(world: World, networks: int, nodes: int) -> None:
    async def story() -> None:
        async with probing(networks, nodes) as prober:
            world.cut()
            await asyncio.sleep(1.5)
            world.reconnect()
            await asyncio.sleep(LONG_ENOUGH)
            assert not prober.unusable

    world.run(story)


def test_dead_node_costs_the_others_no_clients(world: World) -> None:
    async def story() -> None:
        async with probing(1000, 3) as prober:
            destination = mac_of(task_on(2)).replace(":", "")
            world.cut(f"udp dport 4789 @th,128,48 0x{destination}")
            await until_avoided(prober, 1000)
            assert {task_id for _, task_id in prober.unusable} == {"web.2"}

    world.run(story)


def test_failed_sends_count_against_no_peer(world: World) -> None:
    device = device_name(NETWORK_IDS[0])

    async def story() -> None:
        async with probing(1, 1) as prober:
            world.near.ip(f"link set {device} down")
            await asyncio.sleep(LONG_ENOUGH)
            world.near.ip(f"link set {device} up")
            assert not prober.unusable_changed.is_set()

    world.run(story)


def test_full_socket_counts_against_no_peer(world: World) -> None:
    noise = frames.Frame(frames.Kind.COMPLAINT).packed("02:00:00:00:00:01")

    is_flooding = asyncio.Event()

    def fill_socket() -> bool:
        """The prober calls this between two rounds, so the next responses find no room."""
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sock:
            for _ in range(8000 if is_flooding.is_set() else 0):
                sock.sendto(noise, ("lo", frames.ETHERTYPE))
        return True

    async def story() -> None:
        async with probing(1, 1, has_leader=fill_socket) as prober:
            is_flooding.set()
            await asyncio.sleep(2 * LONG_ENOUGH)
            is_flooding.clear()
            assert not prober.unusable_changed.is_set()
            world.cut()
            await until_avoided(prober, 1)

    world.run(story)


def test_own_stall_counts_against_no_peer(world: World) -> None:
    async def story() -> None:
        async with probing(20, 100) as prober:
            world.cut()
            await asyncio.sleep(1)
            time.sleep(LONG_ENOUGH)  # noqa: ASYNC251
            world.reconnect()
            await asyncio.sleep(LONG_ENOUGH)
            assert not prober.unusable_changed.is_set()

    world.run(story)
