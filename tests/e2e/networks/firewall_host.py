"""A host with three networks and the Docker Engine's firewall rules, simulated by network namespaces."""

import asyncio
import socket
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, suppress

from core.linux.host_changes import HostChanges, Part
from core.model import Backend, NetworkPeer, NetworkService, NetworkSettings, Protocol, PublishedPort, Subnet
from ingress.kernel.ports import KernelPorts
from pyswarm.daemon.node.repairs import HostRepairs
from tests.support.system.namespaces import Hosts, Namespace, run, serve, thread_in
from tests.support.waiting import wait_for
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, ingress_network, mac_address
from worker.network.state import KnownNetwork

NODE, NODE6, CLIENT = "192.168.55.1", "fd00:55::1", "192.168.55.9"
FORWARDED, RELAYED = 8080, 9000
"""Published ports. A server on the host stands for the relay."""
INGRESS, FRONT, BACK = "ingress00000", "front0000000", "back00000000"
PREFIXES = {INGRESS: "10.255", FRONT: "10.1", BACK: "10.2"}
"""Each network has the gateway PREFIX.0.1, the virtual IP PREFIX.0.2 and one task PREFIX.0.10."""
BRIDGES = {bridge_name(key): f"{prefix}.0.0/16" for key, prefix in PREFIXES.items()}
SOON = 20.0
"""A limit in seconds that is long enough for slow machines, and too short for the periodic check."""


def _network(key: str, vni: int) -> KnownNetwork:
    prefix = PREFIXES[key]
    settings = NetworkSettings(key, vni, (Subnet(f"{prefix}.0.0/16", f"{prefix}.0.1"),), ingress=key == INGRESS)
    peers = {
        key: NetworkPeer(key, (f"{prefix}.0.10",), "node1", NODE, "web", (), True),
        "far": NetworkPeer("far", (f"{prefix}.0.11",), "node2", "192.168.55.2"),
    }
    if settings.ingress:
        peers |= {f"node{n}": NetworkPeer(f"node{n}", (), f"node{n}", f"192.168.55.{n}") for n in (1, 2)}
    return KnownNetwork(key, settings, peers, {"web": NetworkService("web", ("web",), (f"{prefix}.0.2",))})


NETWORKS = {key: _network(key, vni) for vni, key in enumerate(PREFIXES, 4096)}
PORTS = tuple(
    PublishedPort("web", Protocol.TCP, port, (Backend(INGRESS, "node1", target_port=80),), proxy_protocol=version)
    for port, version in ((FORWARDED, 0), (RELAYED, 2))
)


def engine_20(*user_rules: str) -> str:
    """Return the rules of Engine 20.10 to 27, for iptables-restore."""
    rules = ["FORWARD -j DOCKER-USER", "FORWARD -j DOCKER-ISOLATION-STAGE-1"]
    for bridge in BRIDGES:
        rules += [
            f"FORWARD -o {bridge} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
            f"FORWARD -i {bridge} -j ACCEPT",
            f"DOCKER-ISOLATION-STAGE-1 -i {bridge} ! -o {bridge} -j DOCKER-ISOLATION-STAGE-2",
            f"DOCKER-ISOLATION-STAGE-2 -o {bridge} -j DROP",
        ]
    return _saved(rules, [*user_rules, "-j RETURN"])


def engine_28(*user_rules: str) -> str:
    """Return the rules of Engine 28 and later, for iptables-restore."""
    rules = ["FORWARD -j DOCKER-USER", "FORWARD -j DOCKER-FORWARD"]
    rules += [f"DOCKER-FORWARD -o {bridge} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT" for bridge in BRIDGES]
    rules += [f"DOCKER-FORWARD ! -i {bridge} -o {bridge} -j DROP" for bridge in BRIDGES]
    rules += [f"DOCKER-FORWARD -i {bridge} -j ACCEPT" for bridge in BRIDGES]
    return _saved(rules, list(user_rules))


def _saved(rules: list[str], user_rules: list[str]) -> str:
    chains = {"DOCKER-USER", *(rule.split()[0] for rule in rules)} - {"FORWARD"}
    lines = ["*filter", ":FORWARD DROP", *(f":{chain} -" for chain in chains), *(f"-A {rule}" for rule in rules)]
    lines += [*(f"-A DOCKER-USER {rule}" for rule in user_rules), "COMMIT", "*nat"]
    lines += [f"-A POSTROUTING -s {subnet} ! -o {bridge} -j MASQUERADE" for bridge, subnet in BRIDGES.items()]
    return "\n".join([*lines, "COMMIT\n"])


def engine_nftables() -> str:
    """Return the rules of Engine 29 with `--firewall-backend=nftables`, for nft."""
    chains = "".join(
        f"chain filter-forward-in__{bridge} {{ ct state established,related accept; iifname {bridge} accept; drop; }}\n"
        for bridge in BRIDGES
    )
    jumps = ", ".join(f'"{bridge}" : jump filter-forward-in__{bridge}' for bridge in BRIDGES)
    return f"""add table ip docker-bridges; delete table ip docker-bridges; table ip docker-bridges {{
        {chains}
        map filter-forward-in-jumps {{ type ifname : verdict; elements = {{ {jumps} }}; }}
        chain filter-FORWARD {{ type filter hook forward priority filter; oifname vmap @filter-forward-in-jumps; }}
    }}"""


class FirewallHost:
    """Runs the node's repairs in the background."""

    def __init__(self, stack: ExitStack) -> None:
        hosts = Hosts(stack)
        self.host, self.client = hosts.host(1), hosts.host(9)
        self.host.set("net.bridge.bridge-nf-call-iptables=0")
        self.host.ip(f"address add {NODE6}/64 dev eth0 nodad")
        self.client.ip("address add fd00:55::9/64 dev eth0 nodad")
        self.host.call(serve, "relay", RELAYED)
        self.tasks: dict[str, Namespace] = {}
        for key, prefix in PREFIXES.items():
            bridge, address = bridge_name(key), f"{prefix}.0.10"
            self.host.ip(f"link add {bridge} type bridge")
            self.host.ip(f"address add {prefix}.0.1/16 dev {bridge}")
            self.tasks[key] = hosts.container(self.host, bridge, address, mac_address((address,)), f"{prefix}.0.1")
            self.tasks[key].call(serve, key, 80)
        self.caller = hosts.container(
            self.host, bridge_name(FRONT), "10.1.0.20", mac_address(("10.1.0.20",)), "10.1.0.1"
        )
        """A second container in FRONT. Its connections to the virtual IP need bridge filtering."""
        self.kernel, self.ports = self.host.call(Kernel, "node1"), KernelPorts("node1")
        stack.callback(self.kernel.close)
        assert self.host.call(self.kernel.apply, NETWORKS) == {}
        self.rounds = 0
        """How often the repairs were called."""
        self.repairs = HostRepairs((self._repair, self.ports.repair))
        self._paused, self._stopped = asyncio.Lock(), asyncio.Event()
        self._loop = asyncio.new_event_loop()
        thread = stack.enter_context(thread_in(f"/run/netns/{self.host.name}"))
        stack.callback(thread.submit(self._loop.run_until_complete, self._run()).result)
        stack.callback(self._loop.call_soon_threadsafe, self._stopped.set)
        wait_for("the first round of repairs", lambda: self.rounds)

    async def _run(self) -> None:
        await self.ports.protect(PORTS)
        await self.ports.apply({PORTS[0].binding: (("10.255.0.10", 80),)}, ingress_network(NETWORKS))
        running = asyncio.create_task(self.repairs.run())
        await self._stopped.wait()
        running.cancel()
        with suppress(asyncio.CancelledError):
            await running

    async def _repair(self, changes: HostChanges) -> set[Part]:
        async with self._paused:
            self.rounds += 1
            return await asyncio.to_thread(self.kernel.repair, changes)

    def pause(self) -> Callable[[], object]:
        """Delay the repairs until the returned function is called."""
        asyncio.run_coroutine_threadsafe(self._paused.acquire(), self._loop).result()
        return lambda: self._loop.call_soon_threadsafe(self._paused.release)

    def settle(self) -> None:
        """Wait until the repairs have seen all earlier changes of nftables and links. This counts as a repair."""
        before = self.repairs.counts["routes"]
        self.sh("ip rule delete priority 7077")
        wait_for("a repair", lambda: self.repairs.counts["routes"] > before, SOON)

    def sh(self, command: str) -> str:
        return self.host.call(run, "sh", "-ec", command)

    def restore(self, program: str, rules: str) -> None:
        self.host.call(subprocess.run, [f"{program}-restore"], input=rules.encode(), check=True)

    def is_open(self, port: int, address: str = NODE) -> bool:
        """Return whether the client outside the cluster can connect."""
        return self.client.call(connects, address, port)


def connects(address: str, port: int) -> bool:
    try:
        with socket.create_connection((address, port), 0.5) as connection:
            return bool(connection.recv(100))
    except OSError:
        return False
