"""Lets the networks' packets pass the Docker Engine's firewall, and notices if the engine's rules are gone.

The engine drops packets to published ports, because it does not know these ports, and responses that a task sends
through another of its networks. The exceptions for these packets follow the jump to DOCKER-USER. So the
administrator's rules come first, wherever they are in that chain, and also if they end with RETURN. If a
firewall's reload removes the jump to DOCKER-USER, it is restored, because the ports that it closes would be open.

All functions block.
"""

import re
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from core.errors import FailedPrecondition
from core.linux import iptables
from core.linux.host_changes import Part
from core.linux.iptables import USER_CHAIN, OwnChain
from core.linux.nftables import Nftables
from worker.network.plan import BRIDGE_PREFIX

GRACE = 2.0
"""Seconds for which the engine's rules may be missing, because the engine replaces them when it starts."""

_CHAIN = "PYSWARM-FORWARD"
_ISOLATION = "DOCKER-ISOLATION-STAGE-2"
"""Drops packets between bridges, up to version 28 of the engine. For each new network, older engines move the jump to
their isolation rules ahead of the jump to `_CHAIN`. With a second jump from this chain, no packet is lost meanwhile."""
_ENGINE_JUMPS = ("-j DOCKER-FORWARD", "-j DOCKER-ISOLATION-STAGE-1")
_USER_JUMP = f"-j {USER_CHAIN}"
_TRACKED = (
    f"-o {BRIDGE_PREFIX}+ -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT",
    f"-i {BRIDGE_PREFIX}+ -m conntrack --ctstate DNAT --ctdir REPLY -j ACCEPT",
)
_OLD_RULE = re.compile(r"(-i psw\+ -o psw\+|-o psw\w{12}|-i psw\w{12} -m conntrack --ctdir REPLY) -j ACCEPT")
"""Matches the rules that version 0.2.0 put at the top of DOCKER-USER."""

_ENGINE_TABLE = "ip docker-bridges"
"""The table of an engine with the firewall backend `nftables`. Such an engine has no chain DOCKER-USER."""
_COMMENT = 'comment "pyswarm"'

_RULES_ARE_GONE = (
    "another program has removed the Docker Engine's firewall rules, so containers may not reach other hosts and the "
    "engine may fail to create networks: run `systemctl restart docker`, and let the host's firewall replace only its "
    "own rules"
)


class EngineFirewall:
    def __init__(self, nftables: Nftables) -> None:
        self._nftables = nftables
        self._chain = OwnChain(_CHAIN, ("FORWARD", _ISOLATION))
        self._lock = threading.Lock()
        self._error = ""
        self._programs: set[str] = set()
        """The variants of iptables that have had the chain DOCKER-USER."""
        self._had_rules = False
        """Whether the engine's rules were ever complete. With `--iptables=false`, the engine has no rules."""
        self._missing_since: float | None = None

    @property
    def problems(self) -> tuple[str, ...]:
        is_missing = self._missing_since is not None and time.monotonic() >= self._missing_since + GRACE
        return tuple(filter(None, (self._error, _RULES_ARE_GONE if is_missing else "")))

    def apply(self, bridges: Collection[str], ingress: str) -> set[Part]:
        """Add the exceptions that are missing. Return the parts that another program had changed.

        `ingress` is the bridge of the ingress network, or empty. If the kernel refuses, `problems` has the reason.
        """
        with self._lock:
            try:
                return self._apply(bridges, ingress)
            except FailedPrecondition as error:
                self._error = f"the Docker Engine's firewall may drop connections to published ports: {error.message}"
                return set()

    def remove(self) -> None:
        """Remove the exceptions from iptables. The engine removes its chain in nftables together with the network."""
        with self._lock:
            for program in iptables.programs(4):
                iptables.change(program, list(_without_old_rules(program)))
                self._chain.remove(program)

    def _apply(self, bridges: Collection[str], ingress: str) -> set[Part]:
        restored, is_complete = set(), self._apply_table(bridges, ingress)
        for program in iptables.programs(4):
            forward = iptables.read(program, "FORWARD") or []
            if _USER_JUMP in forward or program in self._programs or iptables.read(program, USER_CHAIN) is not None:
                self._programs.add(program)
                if self._apply_chain(program, forward, bridges):
                    restored.add(Part.IPTABLES)
                is_complete = is_complete or _has_rules(program, forward, bridges)
        if is_complete or not bridges:
            self._had_rules, self._missing_since = self._had_rules or is_complete, None
        elif self._had_rules and self._missing_since is None:
            self._missing_since = time.monotonic()
        self._error = ""
        return restored

    def _apply_chain(self, program: str, forward: Sequence[str], bridges: Collection[str]) -> bool:
        jump = self._chain.jump
        commands = list(_without_old_rules(program))
        if _USER_JUMP not in forward:
            if iptables.read(program, USER_CHAIN) is None:
                commands.append(f"-N {USER_CHAIN}")
            commands.append(f"-I FORWARD {_USER_JUMP}")
            forward = [_USER_JUMP, *forward]
        commands += moved("FORWARD", forward, jump, position(forward, jump))
        if (isolation := iptables.read(program, _ISOLATION)) is not None:
            commands += moved(_ISOLATION, isolation, jump, 0)
        rules = [*_TRACKED, *(f"-i {bridge} -o {bridge} -j ACCEPT" for bridge in sorted(bridges))]
        return self._chain.apply(program, rules, commands)

    def _apply_table(self, bridges: Collection[str], ingress: str) -> bool:
        """Let the engine's table accept connections to published ports. Return whether it has rules for `bridges`.

        The network option `gateway_mode_ipv4=nat-unprotected` would have the same effect, but the engine cannot add
        it to an existing network.
        """
        try:
            known = self._nftables.run(f"list map {_ENGINE_TABLE} filter-forward-in-jumps")
        except FailedPrecondition:  # the engine uses iptables
            return False
        chain = f"{_ENGINE_TABLE} filter-forward-in__{ingress}"
        if ingress and ingress in known:
            with suppress(FailedPrecondition):  # the engine has removed the chain meanwhile
                if _COMMENT not in self._nftables.run(f"list chain {chain}"):
                    self._nftables.run(f"insert rule {chain} ct status dnat accept {_COMMENT}")
        return all(bridge in known for bridge in bridges)


def position(forward: Sequence[str], jump: str) -> int:
    """Return the index that `jump` must have in the chain FORWARD: after DOCKER-USER, and before the engine's rules.

    Without the engine's rules, all rules are the administrator's, and `jump` comes last.
    """
    others = [rule for rule in forward if rule != jump]
    first = others.index(_USER_JUMP) + 1
    last = next((index for index in range(first, len(others)) if others[index] in _ENGINE_JUMPS), len(others))
    return forward.index(jump) if jump in forward and first <= forward.index(jump) <= last else last


def moved(chain: str, rules: Sequence[str], jump: str, index: int) -> list[str]:
    """Return the commands after which the chain has `jump` once, at `index`."""
    if rules.count(jump) == 1 and rules.index(jump) == index:
        return []
    return [*[f"-D {chain} {jump}"] * rules.count(jump), f"-I {chain} {index + 1} {jump}"]


def _without_old_rules(program: str) -> Iterator[str]:
    """Yield the commands that delete the rules of version 0.2.0.

    One deletion is not enough: these rules reappear whenever the host loads a rule set that was saved with them.
    """
    rules = iptables.read(program, USER_CHAIN) or ()
    yield from (f"-D {USER_CHAIN} {rule}" for rule in rules if _OLD_RULE.fullmatch(rule))


def _has_rules(program: str, forward: Sequence[str], bridges: Collection[str]) -> bool:
    """Return whether the engine's rules filter packets, and translate the addresses of all bridges."""
    if not any(jump in forward for jump in _ENGINE_JUMPS):
        return False
    if program.endswith("legacy") and "nat" not in iptables.legacy_tables(4):
        return False
    translations = " ".join(iptables.read(program, "POSTROUTING", "nat") or ())
    return all(f"! -o {bridge} " in translations for bridge in bridges)
