"""Applies the administrator's rules in the chain DOCKER-USER to connections that the relay accepts.

The Docker Engine calls this chain only for forwarded packets. Without a second jump from the chain INPUT, a closed
port would be open with the PROXY protocol, over IPv6, and for other nodes. All functions block.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from itertools import batched

from core.errors import FailedPrecondition
from core.host_addresses import is_loopback, is_wildcard
from core.linux import iptables
from core.linux.iptables import USER_CHAIN, OwnChain
from core.model import Protocol, PublishedPort

_CHAIN = "PYSWARM-INPUT"
_LOCAL = ("-i lo -j RETURN", "-i psw+ -j RETURN")
_PORTS_PER_RULE = 15
"""The limit of iptables' match `multiport`."""
_HARMLESS = re.compile(r"-j (RETURN|ACCEPT)$")
_BY_PORT = re.compile(r"-p (tcp|udp|sctp) .*(?<!! )--dports? ([\d,:]+) .*-j (?:DROP|REJECT)")


class UserRules:
    """Changes nothing before the first call of `repair`, and while DOCKER-USER has no rule that can drop a packet."""

    def __init__(self) -> None:
        self._chain = OwnChain(_CHAIN, ("INPUT",))
        self.ports: Sequence[PublishedPort] | None = None
        self._found: dict[tuple[int, str], Sequence[str]] = {}
        """The rules in DOCKER-USER, by IP version and program; only for the programs whose rules can drop packets."""
        self._written: dict[str, Sequence[str]] = {}
        self._error = ""

    @property
    def problems(self) -> tuple[str, ...]:
        rules = [rule for (version, _), found in self._found.items() if version == 4 for rule in found]
        return (*filter(None, [self._error]), *ineffective_rules(rules, self.ports or ()))

    @property
    def exist(self) -> bool:
        """Whether the administrator has rules that can drop packets."""
        return bool(self._found)

    def repair(self) -> bool:
        """Follow changes of iptables. Return whether another program has changed this program's chain."""
        found: dict[tuple[int, str], Sequence[str]] = {}
        for version in (4, 6):
            for program in iptables.programs(version):
                rules = iptables.read(program, USER_CHAIN) or ()
                if all(map(_HARMLESS.search, rules)):
                    self._chain.remove(program)
                else:
                    found[version, program] = rules
        self._found, self._written, self._error = found, {}, ""
        return self.apply()

    def remove(self) -> None:
        for version in (4, 6):
            for program in iptables.programs(version):
                self._chain.remove(program)

    def apply(self) -> bool:
        """Apply the rules to `ports`. Return whether another program has changed this program's chain.

        If the kernel refuses, `problems` has the reason.
        """
        if self.ports is None:  # keep the rules of the previous daemon
            return False
        is_damaged = False
        for version, program in self._found:
            rules = [*_LOCAL, *_jumps(self.ports, version)]
            if self._written.get(program) != rules:
                self._written[program] = rules
                is_called = self._chain.jump in (iptables.read(program, "INPUT") or ())
                try:
                    is_damaged |= self._chain.apply(
                        program, rules, [] if is_called else [f"-I INPUT {self._chain.jump}"]
                    )
                except FailedPrecondition as error:
                    self._error = (
                        f"the rules in {USER_CHAIN} do not apply to connections that the relay accepts "
                        f"({error.message}): close the published ports in the chain INPUT, too"
                    )
        return is_damaged


def _jumps(ports: Collection[PublishedPort], version: int) -> Iterator[str]:
    """Yield the rules that pass the packets for the relay's ports to DOCKER-USER."""
    numbers: dict[str, list[int]] = {}
    for protocol, number, address in sorted({port.binding for port in ports}):
        is_other_version = address and (":" in address) != (version == 6)
        if protocol is not Protocol.SCTP and not is_loopback(address) and not is_other_version:
            destination = "" if is_wildcard(address) else f"-d {address} "
            numbers.setdefault(f"{destination}-p {protocol.name.lower()}", []).append(number)
    for match, found in numbers.items():
        for batch in batched(found, _PORTS_PER_RULE, strict=False):
            listed = ",".join(map(str, batch))
            yield f"{match} -m multiport --dports {listed} -j {USER_CHAIN}"


def ineffective_rules(rules: Collection[str], ports: Collection[PublishedPort]) -> Iterator[str]:
    """Yield a warning for each published port that `rules` try to close with `--dport`.

    Such a rule works with Docker Swarm, which translates the port only after the host's firewall.
    """
    dropping = [(found[1], found[2]) for rule in rules if (found := _BY_PORT.search(rule))]
    for port in ports if dropping else ():
        protocol, number = port.protocol.name.lower(), port.published_port
        lists = [listed for name, listed in dropping if name == protocol]
        is_open = any(not _covers(lists, backend.target_port) for backend in port.backends)
        is_exempt = port.proxy_protocol or is_loopback(port.host_ip)
        is_corrected = any(f"--ctorigdstport {number} " in rule for rule in rules)
        if is_open and _covers(lists, number) and not is_exempt and not is_corrected:
            yield (
                f"a rule with `--dport {number}` in {USER_CHAIN} does not close the published port {port.binding}, "
                f"because this chain sees the task's port: use `-m conntrack --ctorigdstport {number} --ctdir ORIGINAL`"
            )


def _covers(lists: Collection[str], number: int) -> bool:
    """Return whether one of the lists, like `80,8000:8010`, contains the port."""
    ranges = (item.split(":") for listed in lists for item in listed.split(","))
    return any(int(limits[0]) <= number <= int(limits[-1]) for limits in ranges)
