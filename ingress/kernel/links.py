"""Routes the responses of tasks back to the entry node, to which the client has connected. All functions block."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

from core.errors import FailedPrecondition
from core.model import IngressNetwork
from core.model.network import node_mac_address
from core.programs import run_program
from ingress.kernel.rules import ANSWERS, ANSWERS_MASK

PRIORITY = 7077
"""That of the routing rule. Several rules can have the same one."""
FIRST_TABLE = 7077
_MARK = f"{ANSWERS:#x}/{ANSWERS_MASK:#x}"
_NEXT_HOP = "169.254.77.1"
"""A placeholder for the entry node. The packet filter inserts the entry node's MAC address."""
_SETTINGS = Path("/proc/sys/net/ipv4/conf")

type _Entry = Mapping[str, Any]
"""A rule or a route, as `ip -json` shows it."""


def prepare(network: IngressNetwork, node_id: str) -> None:
    """Forward packets of published ports between the nodes. Raises FailedPrecondition and OSError."""
    mac = node_mac_address(node_id)
    (bridge,) = json.loads(_run("ip", "-json", "link", "show", network.bridge))
    if bridge["address"] != mac:
        (_SETTINGS / network.bridge / "arp_notify").write_text("1")  # running containers learn the new address
        _run("ip", "link", "set", "dev", network.bridge, "address", mac)
    rules = _rules()
    table = _own_table(rules) or _free_table(rules)
    others = sorted(network.nodes.keys() - {node_id})
    if others:
        # The placeholder gets the MAC address of another node. So packets to the placeholder leave the bridge through
        # the VXLAN device.
        neighbour = node_mac_address(others[0])
        _run("ip", "neigh", "replace", _NEXT_HOP, "lladdr", neighbour, "dev", network.bridge, "nud", "permanent")
        route = ("default", "via", _NEXT_HOP, "dev", network.bridge, "onlink", "table", table)
        _run("ip", "route", "replace", *route)
    if not _own_table(rules):
        _run("ip", "rule", "add", *_rule_for(table))


def is_prepared(network: IngressNetwork, node_id: str) -> bool:
    """Return whether the routing rule and the route still exist. Raises FailedPrecondition and OSError."""
    table = _own_table(_rules())
    return bool(table) and (not network.nodes.keys() - {node_id} or any(map(_is_own_route, _routes(table))))


def mark_conflicts() -> Iterator[str]:
    """Yield a problem for each routing rule that takes the responses before pyswarm's rule. Raises like `prepare`."""
    for rule in _rules():
        if "fwmark" in rule and "not" not in rule and rule["priority"] < PRIORITY and not _is_own_rule(rule):
            mark, mask = _mark_of(rule)
            if mark and mask & ANSWERS_MASK and not (mark ^ ANSWERS) & mask & ANSWERS_MASK:
                yield (
                    f"the routing rule with the priority {rule['priority']} (fwmark {mark:#x}/{mask:#x}) matches the "
                    f"mark {_MARK} of published ports, whose clients may get no response: give it a priority above "
                    f"{PRIORITY}"
                )


def clean() -> None:
    """Delete pyswarm's rule and route. Those of other programs can have the same priority and table."""
    with suppress(FailedPrecondition, FileNotFoundError):
        if table := _own_table(_rules()):
            _run("ip", "rule", "delete", *_rule_for(table))
            _run("ip", "route", "flush", "table", table, "via", _NEXT_HOP)


def _free_table(rules: Sequence[_Entry]) -> str:
    """Return the first table from FIRST_TABLE on that no rule names, and that has no route of another program."""
    named = {rule.get("table") for rule in rules}
    unnamed = (table for table in map(str, count(FIRST_TABLE)) if table not in named)
    return next(table for table in unnamed if all(map(_is_own_route, _routes(table))))


def _own_table(rules: Sequence[_Entry]) -> str:
    """Return the table of pyswarm's rule; empty if the rule is missing."""
    return next((rule["table"] for rule in rules if _is_own_rule(rule)), "")


def _rule_for(table: str) -> tuple[str, ...]:
    return "priority", str(PRIORITY), "fwmark", _MARK, "lookup", table


def _is_own_rule(rule: _Entry) -> bool:
    return rule["priority"] == PRIORITY and _mark_of(rule) == (ANSWERS, ANSWERS_MASK)


def _is_own_route(route: _Entry) -> bool:
    return route.get("gateway") == _NEXT_HOP


def _mark_of(rule: _Entry) -> tuple[int, int]:
    return int(rule.get("fwmark", "0"), 16), int(rule.get("fwmask", "ffffffff"), 16)


def _rules() -> Sequence[_Entry]:
    found: list[_Entry] = json.loads(_run("ip", "-json", "-Numeric", "rule", "show"))
    return found


def _routes(table: str) -> Sequence[_Entry]:
    try:
        found: list[_Entry] = json.loads(_run("ip", "-json", "route", "show", "table", table))
    except FailedPrecondition:  # the table does not exist
        return []
    return found


def _run(*command: str) -> str:
    done = run_program(command)
    if done.returncode:
        raise FailedPrecondition(f"`{' '.join(command)}` failed: {done.stderr.strip()}")
    return done.stdout
