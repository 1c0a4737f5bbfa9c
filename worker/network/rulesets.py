"""Reads the rules of other programs' firewalls, and decides whether they drop a packet.

A condition that this module does not understand, such as a source address, may or may not match. A firewall counts as
dropping a packet only if it does so in every case.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from worker.network.plan import BRIDGE_PREFIX

INPUT, FORWARD, OUTPUT = "input", "forward", "output"

_CLIENT_PORT = 40000
_NOT_TO_NODES = ("lo", BRIDGE_PREFIX, "docker", "br-", "veth", "virbr")
"""The beginnings of the names of interfaces that lead to no other machine."""


class Packet(NamedTuple):
    """The first packet of a connection."""

    hook: str
    version: int = 4
    protocol: str = "tcp"
    port: int = 0
    """The destination port; 0 if it can be any port."""
    states: tuple[str, ...] = ("new",)
    """The state and the status of its connection."""
    from_container: bool = False
    to_container: bool = False


class Rule(NamedTuple):
    conditions: tuple[tuple[str, tuple[str, ...]], ...]
    """Properties of the packet, each with its matching values."""
    is_understood: bool
    """False if the rule has further conditions."""
    verdict: str
    """accept, drop, return, jump or goto. Rules with any other text only count or log packets."""
    target: str = ""


class Entry(NamedTuple):
    """A chain that the kernel calls."""

    hook: str
    chain: str
    accepts: bool
    """The chain's policy."""


class Ruleset(NamedTuple):
    name: str
    """`iptables`, `ip6tables`, or the family and name of a table of nftables."""
    versions: tuple[int, ...]
    """The IP versions of the packets that it filters."""
    entries: tuple[Entry, ...]
    chains: Mapping[str, Sequence[Rule]]


def dropping_chain(ruleset: Ruleset, packet: Packet) -> str:
    """Return the name of an entry that certainly drops `packet`, or an empty string."""
    for entry in ruleset.entries:
        if entry.hook == packet.hook and packet.version in ruleset.versions:
            outcomes = _outcomes(ruleset.chains, entry.chain, packet)
            if "accept" not in outcomes and not ("return" in outcomes and entry.accepts):
                return entry.chain
    return ""


def _outcomes(chains: Mapping[str, Sequence[Rule]], chain: str, packet: Packet) -> set[str]:
    """Return the possible verdicts of a chain: accept, drop and return. The kernel refuses loops of chains."""
    found: set[str] = set()
    for rule in chains.get(chain, ()):
        matches = {_matches(name, values, packet) for name, values in rule.conditions}
        if False in matches or rule.verdict not in ("accept", "drop", "return", "jump", "goto"):
            continue
        verdicts = _outcomes(chains, rule.target, packet) if rule.target else {rule.verdict}
        continues = rule.verdict == "jump" and "return" in verdicts
        found |= verdicts - {"return"} if continues else verdicts
        if rule.is_understood and None not in matches and not continues:
            return found
    return found | {"return"}


def _matches(name: str, values: Sequence[str], packet: Packet) -> bool | None:
    """Return whether the packet has one of the values; None if this is unknown."""
    match name:
        case "version":
            return f"ipv{packet.version}" in values
        case "protocol":
            return _has_protocol(values, packet.protocol)
        case "state":
            return any(state in values for state in packet.states)
        case "sport":
            return _has_port(values, _CLIENT_PORT)
        case "dport":
            return _has_port(values, packet.port)
        case "iif":
            return _has_interface(values, is_bridge=packet.from_container)
        case _:  # "oif"
            return _has_interface(values, is_bridge=packet.to_container)


def _has_protocol(protocols: Sequence[str], protocol: str) -> bool | None:
    if protocol in protocols:
        return True
    if any(item.isdigit() for item in protocols):  # a number may stand for this protocol
        return None
    return False


def _has_interface(names: Sequence[str], is_bridge: bool) -> bool | None:
    """Return whether `names` include the packet's interface; None if this is unknown.

    That interface is the bridge of any network, or else any interface that leads to other machines.
    """
    if is_bridge:
        if f"{BRIDGE_PREFIX}*" in names:
            return True
        may_match = any(name.startswith(BRIDGE_PREFIX) for name in names)
    else:
        may_match = any(not name.startswith(_NOT_TO_NODES) for name in names)
    return None if may_match else False


def _has_port(ranges: Sequence[str], port: int) -> bool | None:
    if not port:  # a rule for some ports does not decide about all of them
        return False
    found = [re.fullmatch(r"(\d+)(?:[-:](\d+))?", item) for item in ranges]
    if any(int(item[1]) <= port <= int(item[2] or item[1]) for item in found if item):
        return True
    return False if all(found) else None


_OPTIONS = {
    "-i": "iif",
    "-o": "oif",
    "-p": "protocol",
    **dict.fromkeys(("--dport", "--dports"), "dport"),
    **dict.fromkeys(("--sport", "--sports"), "sport"),
    **dict.fromkeys(("--ctstate", "--state"), "state"),
}
_TARGETS = {"ACCEPT": "accept", "NFQUEUE": "accept", "DROP": "drop", "REJECT": "drop", "RETURN": "return"}


def from_iptables(name: str, listing: str) -> Ruleset:
    """Read the output of `iptables -S` or `ip6tables -S`. `name` is the command."""
    entries = []
    chains: dict[str, list[Rule]] = {}
    for kind, chain, words in re.findall(r"^(-[PA]) (\S+) (.*)", listing, re.MULTILINE):
        if kind == "-P":
            entries.append(Entry(chain.lower(), chain, words == "ACCEPT"))
        else:
            chains.setdefault(chain, []).append(_iptables_rule(re.findall(r'"(?:\\.|[^"\\])*"|\S+', words)))
    return Ruleset(name, (6 if name == "ip6tables" else 4,), tuple(entries), chains)


def _iptables_rule(words: Sequence[str]) -> Rule:
    conditions: list[tuple[str, tuple[str, ...]]] = []
    is_understood = True
    remaining = iter(words)
    for word in remaining:
        if word in ("-j", "-g"):
            target = next(remaining, "")
            if target in _TARGETS:
                return Rule(tuple(conditions), is_understood, _TARGETS[target])
            # A target like LOG acts like an empty chain.
            return Rule(tuple(conditions), is_understood, "jump" if word == "-j" else "goto", target)
        if word in _OPTIONS:
            conditions.append((_OPTIONS[word], tuple(next(remaining, "").lower().replace("+", "*").split(","))))
        elif word in ("-m", "--comment"):
            next(remaining, "")
        else:
            is_understood = False
            if word == "!":
                next(remaining, "")
    return Rule((), True, "")


_FAMILIES = {"ip": (4,), "ip6": (6,), "inet": (4, 6)}
_CHAIN = re.compile(r"^\tchain (\S+) \{.*?$(.*?)^\t\}", re.MULTILINE | re.DOTALL)
_HOOK = re.compile(r"type filter hook (\w+) .*policy (\w+);")
_REMARKS = re.compile(r'comment ".*"|counter packets \d+ bytes \d+|\blog\b( prefix "[^"]*")?( (level|flags) \w+)*')
_VERDICT = re.compile(r"\b(accept|queue|drop|reject|return|jump|goto)\b ?(\S*).*")
_SAME_VERDICTS = {"queue": "accept", "reject": "drop"}
_SELECTORS = {
    **dict.fromkeys(("iifname", "iif"), "iif"),
    **dict.fromkeys(("oifname", "oif"), "oif"),
    **dict.fromkeys(("meta l4proto", "ip protocol", "ip6 nexthdr"), "protocol"),
    **{f"{header} {port}": port for header in ("tcp", "udp", "th") for port in ("dport", "sport")},
    **dict.fromkeys(("ct state", "ct status"), "state"),
    "meta nfproto": "version",
}
_CONDITION = re.compile(rf'(?<!\. )\b({"|".join(_SELECTORS)}) (\{{[^}}]*\}}|"[^"]*"|\w\S*)')
"""Matches a comparison with constants. It does not match negations, named sets and concatenations."""
_HEADERS = {
    "ip": ("version", ("ipv4",)),
    "ip6": ("version", ("ipv6",)),
    **{name: ("protocol", (name,)) for name in ("tcp", "udp", "sctp", "icmp", "icmpv6", "igmp")},
}
"""A rule that reads a header matches only packets with this header."""


def from_nftables(table: str, listing: str) -> Ruleset:
    """Read the output of `nft list table`. `table` is the family and the name."""
    entries = []
    chains = {}
    for chain, body in _CHAIN.findall(listing):
        if hook := _HOOK.search(body):
            entries.append(Entry(hook[1], chain, hook[2] == "accept"))
        lines = (line for line in map(str.strip, body.splitlines()) if not line.startswith("type "))
        chains[chain] = [_nftables_rule(rule) for line in lines for rule in _expanded(_REMARKS.sub("", line))]
    return Ruleset(table, _FAMILIES.get(table.split()[0], ()), tuple(entries), chains)


def _expanded(line: str) -> Iterator[str]:
    """Yield a rule for each entry of a verdict map. A rule whose verdict is stored elsewhere may accept."""
    if found := re.fullmatch(r"(.*) vmap \{(.*)\}\s*", line):
        yield from (f"{found[1]} {entry.strip().replace(' : ', ' ')}" for entry in found[2].split(","))
    elif "vmap @" in line or line.endswith("{"):
        yield "unknown accept"
    else:
        yield line


def _nftables_rule(line: str) -> Rule:
    verdict = _VERDICT.search(re.sub(r'"[^"]*"', lambda text: "_" * len(text[0]), line))
    if verdict is None:
        return Rule((), True, "")
    text = line[: verdict.start()]
    conditions = [
        (_SELECTORS[selector], tuple(re.findall(r'[^{}",\s]+', values)))
        for selector, values in _CONDITION.findall(text)
    ]
    conditions += [_HEADERS[word] for word in re.sub(r"\{[^}]*\}|!= \S+", "", text).split() if word in _HEADERS]
    target = verdict[2] if verdict[1] in ("jump", "goto") else ""
    is_understood = not _CONDITION.sub("", text).strip()
    return Rule(tuple(conditions), is_understood, _SAME_VERDICTS.get(verdict[1], verdict[1]), target)
