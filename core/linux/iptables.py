"""Reads chains of iptables, and keeps own chains in its table `filter`. All functions block.

A packet that one table drops cannot be accepted by another table. So exceptions from the Docker Engine's rules cannot
be in pyswarm's own tables.
"""

import shutil
import socket
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from core import libc
from core.errors import FailedPrecondition
from core.programs import run_program

USER_CHAIN = "DOCKER-USER"
"""The Docker Engine's chain for the administrator's rules."""
_LOCK_SECONDS = "5"
_SOCKETS = {4: (socket.AF_INET, socket.IPPROTO_IP), 6: (socket.AF_INET6, socket.IPPROTO_IPV6)}
_GET_INFO, _INFO_SIZE = 64, 84
"""The socket option IPT_SO_GET_INFO, and the size of its value."""


def programs(version: int) -> Iterator[str]:
    """Yield the variants of iptables that can have rules for this IP version. The engine can use any of them."""
    name = "iptables" if version == 4 else "ip6tables"
    if shutil.which(f"{name}-nft"):
        yield f"{name}-nft"
    if "filter" in legacy_tables(version) and shutil.which(f"{name}-legacy"):
        yield f"{name}-legacy"


def legacy_tables(version: int) -> list[str]:
    """Return the tables of iptables-legacy that are in use. A query for another table would create it."""
    with suppress(OSError):  # the kernel's module is not loaded
        return Path(f"/proc/thread-self/net/{'ip' if version == 4 else 'ip6'}_tables_names").read_text().split()
    return []


def legacy_sizes() -> list[bytes]:
    """Return the sizes of iptables-legacy's tables and the offsets of their chains. This takes microseconds."""
    found = []
    for version, (family, level) in _SOCKETS.items():
        for table in {"filter", "nat"}.intersection(legacy_tables(version)):
            with suppress(OSError), socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
                # The option's value is also its argument, which `socket.getsockopt` does not support.
                info = bytearray(table.encode().ljust(_INFO_SIZE, b"\0"))
                size = bytearray(struct.pack("I", _INFO_SIZE))
                libc.call("getsockopt", raw.fileno(), level, _GET_INFO, info, size)
                found.append(bytes(info))
    return sorted(found)


def read(program: str, chain: str, table: str = "filter") -> list[str] | None:
    """Return the chain's rules, like `-i lo -j ACCEPT`; None if the chain does not exist or cannot be read."""
    done = run_program([program, "-w", _LOCK_SECONDS, "-t", table, "-S", chain])
    prefix = f"-A {chain} "
    lines = done.stdout.splitlines()
    return None if done.returncode else [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]


def change(program: str, commands: Sequence[str]) -> None:
    """Run commands like `-D INPUT -j DROP` in one transaction. Raises FailedPrecondition."""
    if commands:
        text = "\n".join(("*filter", *commands, "COMMIT\n"))
        command = [f"{program}-restore", "-w", _LOCK_SECONDS, "--noflush"]
        done = run_program(command, text)
        if done.returncode:
            raise FailedPrecondition(f"{command[0]} failed: {' '.join(done.stderr.split())}")


class OwnChain:
    """A chain that belongs to this program. The methods that change it raise FailedPrecondition."""

    def __init__(self, name: str, callers: Sequence[str]) -> None:
        """`callers` are the chains that can have the rule `jump`."""
        self.jump = f"-j {name}"
        self._name = name
        self._callers = callers
        self._written: dict[str, tuple[Sequence[str], Sequence[str]]] = {}
        """For each program: the last rules, and the same rules as the program prints them."""

    def apply(self, program: str, rules: Sequence[str], commands: Sequence[str]) -> bool:
        """Give the chain these rules, and run `commands` in the same transaction.

        Return whether another program has changed the chain since the last call.
        """
        before = self._written.get(program)
        is_damaged = before is not None and read(program, self._name) != before[1]
        if before is not None and before[0] == rules and not is_damaged:
            change(program, commands)
            return False
        change(program, [f":{self._name} - [0:0]", *(f"-A {self._name} {rule}" for rule in rules), *commands])
        printed = read(program, self._name) or ()
        self._written[program] = rules, printed if len(printed) == len(rules) else rules
        return is_damaged

    def remove(self, program: str) -> None:
        """Remove the chain and the jumps to it, if they exist."""
        self._written.pop(program, None)
        if read(program, self._name) is not None:
            found = ((caller, rule) for caller in self._callers for rule in read(program, caller) or ())
            jumps = [f"-D {caller} {rule}" for caller, rule in found if rule == self.jump]
            change(program, [*jumps, f"-F {self._name}", f"-X {self._name}"])
