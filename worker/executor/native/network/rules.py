"""The packet filter's rules that the Docker Engine has on other nodes: NAT, host-mode ports, and the default bridge."""

from collections.abc import Collection, Iterable, Iterator

from core.host_addresses import is_loopback, is_wildcard
from core.linux.filter_tables import Table
from core.model import Protocol
from core.model.dns import RESOLVER
from core.ports import DNS_PORT
from worker.executor.native.network.record import Record
from worker.network.plan import BRIDGE_PREFIX, DEFAULT_BRIDGE

TABLE = "inet pyswarm_tasks"

_BRIDGES, _DEFAULT = f'"{BRIDGE_PREFIX}*"', f'"{DEFAULT_BRIDGE}"'
_LOOPBACK = "127.0.0.0/8"
_SETS = {"engine_bridges": "set { type ifname; }"}
_HOOKS = {
    "receiving": "type filter hook prerouting priority -300;",
    # These chains follow those of virtual IPs and of the routing mesh.
    "prerouting": "type nat hook prerouting priority -100;",
    "output": "type nat hook output priority -100;",
    "postrouting": "type nat hook postrouting priority 90;",
    "forward": "type filter hook forward priority -5;",
}
_RULES = {
    # The bridges of tasks with host-mode ports route loopback addresses. That must not open the host's own ports.
    "receiving": tuple(f"ip {side} {_LOOPBACK} iifname {_BRIDGES} drop" for side in ("daddr", "saddr")),
    "prerouting": (f"ip daddr {_LOOPBACK} return", "fib daddr type local jump ports"),
    "output": ("ip6 daddr ::1 return", "jump loopback_ports", "fib daddr type local jump ports"),
    "forward": (
        "ct state established,related accept",
        "ct status dnat accept",
        f"oifname {_DEFAULT} iifname != {_DEFAULT} drop",
        f"iifname {_BRIDGES} oifname @engine_bridges drop",
    ),
}


def table(default_subnet: str, records: Iterable[Record], engine_bridges: Collection[str]) -> Table:
    """Return the host's table. `engine_bridges` belong to a Docker Engine that runs on the same host."""
    ports = [rule for record in records for rule in _port_rules(record)]
    chains = {
        **_RULES,
        "postrouting": (
            f"meta nfproto ipv4 iifname {_BRIDGES} oifname != {_BRIDGES} masquerade",
            f"ip saddr {_LOOPBACK} oifname {_BRIDGES} masquerade",
            # Otherwise, the response to a host-mode port would not pass the host's translation.
            f"ct status dnat ip saddr {default_subnet} oifname {_DEFAULT} masquerade",
        ),
        "ports": tuple(rule for is_local, rule in ports if not is_local),
        "loopback_ports": tuple(rule for is_local, rule in ports if is_local),
    }
    return Table(TABLE, _SETS, _HOOKS, chains, {"engine_bridges": {f'"{name}"': "" for name in engine_bridges}})


def resolver_rules(nameserver: str) -> str:
    """Return the commands that forward a task's queries from RESOLVER to `nameserver`, in the task's namespace."""
    return (
        "table ip pyswarm_resolver { chain output { type nat hook output priority -100; "
        f"ip daddr {RESOLVER} meta l4proto {{ tcp, udp }} th dport {DNS_PORT} dnat to {nameserver}; }}; }}"
    )


def _port_rules(record: Record) -> Iterator[tuple[bool, str]]:
    """Yield the rules for a task's host-mode ports, each with whether it is for a loopback address."""
    ipv6 = next((address for address in record.addresses if ":" in address), "")
    for port in record.ports:
        match = f"{Protocol(port.protocol).name.lower()} dport {port.published_port}"
        where = "meta nfproto ipv4" if is_wildcard(port.host_ip) else f"ip daddr {port.host_ip}"
        yield is_loopback(port.host_ip), f"{where} {match} dnat ip to {record.address}:{port.target_port}"
        if ipv6 and not port.host_ip:
            yield False, f"meta nfproto ipv6 {match} dnat ip6 to [{ipv6}]:{port.target_port}"
