"""Lets the host forward the tasks' packets, as the Docker Engine does. All functions block.

They raise FailedPrecondition or OSError if the kernel refuses.
"""

from core.linux import iptables
from core.linux.iptables import USER_CHAIN, OwnChain
from worker.network.engine_firewall import moved
from worker.network.forwarding import SETTINGS, is_off
from worker.network.plan import BRIDGE_PREFIX

_USER_JUMP = f"-j {USER_CHAIN}"
_RULES = (
    f"-i {BRIDGE_PREFIX}+ -j ACCEPT",
    f"-o {BRIDGE_PREFIX}+ -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT",
)
"""pyswarm's tables in nftables decide which of these packets pass."""


class Forwarding:
    """Keeps exceptions in iptables' chain FORWARD, after the administrator's rules in DOCKER-USER."""

    def __init__(self) -> None:
        self._chain = OwnChain("PYSWARM-TASKS", ("FORWARD",))
        self._versions: set[int] = set()

    def enable(self, version: int) -> None:
        """Turn on forwarding for an IP version. A host that did not forward before still forwards only for tasks."""
        if version in self._versions:
            return
        was_off = is_off(version)
        for program in iptables.programs(version):
            self._apply(program)
            if was_off:
                iptables.change(program, ["-P FORWARD DROP"])
        if was_off:
            SETTINGS[version].write_text("1")
        self._versions.add(version)

    def repair(self) -> bool:
        """Restore the exceptions. Return whether another program has changed their chain."""
        changed = [self._apply(program) for version in self._versions for program in iptables.programs(version)]
        return any(changed)

    def remove(self) -> None:
        """Remove the exceptions. Forwarding stays on, because other programs may use it by now."""
        self._versions.clear()
        for version in SETTINGS:
            for program in iptables.programs(version):
                self._chain.remove(program)

    def _apply(self, program: str) -> bool:
        forward, jump, commands = iptables.read(program, "FORWARD") or [], self._chain.jump, []
        if _USER_JUMP not in forward:
            if iptables.read(program, USER_CHAIN) is None:
                commands.append(f"-N {USER_CHAIN}")
            commands.append(f"-I FORWARD {_USER_JUMP}")
            forward = [_USER_JUMP, *forward]
        if jump not in forward[forward.index(_USER_JUMP) :]:
            commands += moved(
                "FORWARD", forward, jump, [rule for rule in forward if rule != jump].index(_USER_JUMP) + 1
            )
        return self._chain.apply(program, _RULES, commands)
