"""Lists the firewalls of this host. All functions block."""

import re
from collections.abc import Iterator
from contextlib import suppress

from core.errors import PyswarmError
from core.linux.nftables import Nftables
from core.programs import run_program
from worker.network.rulesets import Ruleset, from_iptables, from_nftables

_IPTABLES = {"ip filter": "iptables", "ip6 filter": "ip6tables"}
"""The tables of nftables in which these commands can store their rules."""
_BUILT_IN = {"INPUT", "FORWARD", "OUTPUT"}
_FILTERING = re.compile(r"chain (\S+) \{[^}]*type filter hook (?:input|forward|output) ")


def firewalls(nftables: Nftables) -> list[Ruleset]:
    """Return the rules of iptables, and the filtering tables of nftables that are not pyswarm's or Docker's."""
    found = {ruleset.name: ruleset for ruleset in _iptables()}
    for table, chains in re.findall(r"^table (\S+ \S+) \{(.*?)^\}", nftables.run("list chains"), re.M | re.S):
        # Unlike nft, iptables shows all conditions of its own rules.
        listed = _BUILT_IN if _IPTABLES.get(table) in found else set()
        if set(_FILTERING.findall(chains)) - listed and not table.split()[1].startswith(("pyswarm", "docker")):
            with suppress(PyswarmError):  # the table was removed meanwhile
                found[table] = from_nftables(table, nftables.run(f"list table {table}"))
    return list(found.values())


def published_ports(nftables: Nftables) -> set[tuple[str, int]]:
    """Return the protocols and numbers of the ports that this node publishes on all addresses, except for SCTP."""
    try:
        listing = nftables.run("list map inet pyswarm_ports services")
    except PyswarmError:  # the kernel forwards no ports
        return set()
    return {(protocol, int(number)) for protocol, number in re.findall(r"\b(tcp|udp) \. (\d+) :", listing)}


def _iptables() -> Iterator[Ruleset]:
    for command in _IPTABLES.values():
        with suppress(FileNotFoundError):
            done = run_program([command, "-w", "-S"])
            if not done.returncode:
                yield from_iptables(command, done.stdout)
