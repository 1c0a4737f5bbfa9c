"""Reads the listening TCP and UDP sockets from /proc, and finds the programs that own them. All functions block."""

import os
import re
import struct
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from core.model.spec import Binding
from core.model.states import Protocol
from core.model.tunnels import USERSPACE
from core.programs import run_program

_PROCESSES = Path("/proc")
_THIS_THREAD = _PROCESSES / "thread-self"
_LISTENING = {Protocol.TCP: "0A", Protocol.UDP: "07"}
"""The states of sockets that accept new clients."""
_SOCKET_UNIT = re.compile(r"^\S*:(\d+) +(\S+\.socket)\b", re.MULTILINE)
_PYSWARM = {"pyswarm", "pyswarm_orchestrator", "pyswarm_orchestrator.run", "ingress.relay"}
_SSH_SERVERS = {"sshd", "dropbear", "ssh.socket", "sshd.socket", "dropbear.socket", "tinysshd.socket"}


class Socket(NamedTuple):
    binding: Binding
    inode: int


class Owner(NamedTuple):
    """The program that has a socket. The kernel's own sockets, such as WireGuard's, have the default values."""

    pid: int = 0
    command: tuple[str, ...] = ()
    cgroups: str = ""
    unit: str = ""
    """The unit for which systemd holds the socket (socket activation)."""

    @property
    def name(self) -> str:
        program = self.unit or next(iter(self._programs), "")
        return "".join(filter(str.isprintable, program.rstrip(":")))[:40] or "another program"

    @property
    def is_pyswarm(self) -> bool:
        """Whether this is the daemon, the relay, the gateway, or the tunnel's wireguard-go."""
        is_tunnel = self._programs[:1] == [USERSPACE] and self.command[-1].startswith("pwg")
        return is_tunnel or not _PYSWARM.isdisjoint(self._programs[:5])

    @property
    def is_ssh_server(self) -> bool:
        """Whether this accepts logins. A session, such as `sshd: root@pts/0`, has only forwarded ports."""
        programs = self._programs[1:2] if self._programs[:1] == ["sshd:"] else self._programs[:1]
        return not _SSH_SERVERS.isdisjoint((self.unit, *programs))

    @property
    def _programs(self) -> list[str]:
        """The words of the command without their folders. Some servers replace their arguments with one title."""
        return [word.rpartition("/")[2] for word in " ".join(self.command[:5]).split()]


def sockets(protocol: Protocol, process: Path = _THIS_THREAD) -> list[Socket]:
    """Return the listening sockets in the network namespace of `process`. Raises OSError if it has ended."""
    table = process / "net" / protocol.name.lower()
    with_ipv6 = table.with_name(f"{table.name}6")
    return [*_read(table, protocol), *(_read(with_ipv6, protocol) if with_ipv6.exists() else ())]


def owners(wanted: Collection[Socket]) -> dict[Socket, Owner]:
    """Return the owner of each socket in this network namespace. Leave out those that are closed meanwhile."""
    remaining = {f"socket:[{item.inode}]": item for item in wanted}
    found = dict.fromkeys(wanted, Owner())
    for process in _processes() if wanted else ():
        with suppress(OSError):  # the process has ended, or belongs to another user
            if held := [remaining.pop(file) for file in _files(process) if file in remaining]:
                found |= _with_owner(held, process)
        if not remaining:
            break
    if not remaining:
        return found
    still_open = {item for protocol in _LISTENING for item in sockets(protocol)}
    return {item: owner for item, owner in found.items() if item in still_open}


def process_on(protocol: Protocol, port: int) -> str:
    """Return a text like `nginx (process 7)` for a process that listens on the port; empty if none does."""
    found = owners([item for item in sockets(protocol) if item.binding.port == port])
    return next((f"{owner.name} (process {owner.pid})" for owner in found.values() if owner.pid), "")


def socket_units(listing: str) -> Mapping[int, str]:
    """Return the unit of each port in the output of `systemctl list-sockets`."""
    return {int(port): unit for port, unit in _SOCKET_UNIT.findall(listing)}


def _processes() -> Iterator[Path]:
    """Yield systemd first. Processes in other network namespaces come last: they rarely have the host's sockets."""
    own = os.readlink(_THIS_THREAD / "ns/net")
    others = []
    for pid in sorted(int(name) for name in os.listdir(_PROCESSES) if name.isdecimal()):
        process = _PROCESSES / str(pid)
        with suppress(OSError):  # the process has ended, or belongs to another user
            if os.readlink(process / "ns/net") == own:
                yield process
            else:
                others.append(process)
    yield from others


def _files(process: Path) -> Iterator[str]:
    for file in (process / "fd").iterdir():
        with suppress(FileNotFoundError):
            yield os.readlink(file)


def _with_owner(held: Collection[Socket], process: Path) -> dict[Socket, Owner]:
    command = (process / "cmdline").read_text(errors="replace").rstrip("\0").split("\0")
    owner = Owner(int(process.name), tuple(command), (process / "cgroup").read_text(errors="replace"))
    units: Mapping[int, str] = {}
    if owner.pid == 1 and (process / "comm").read_text().strip() == "systemd":
        units = socket_units(run_program(["systemctl", "list-sockets", "--full", "--no-legend"]).stdout)
    return {item: owner._replace(unit=units.get(item.binding.port, "")) for item in held}


def _read(table: Path, protocol: Protocol) -> Iterator[Socket]:
    """Yield the listening sockets. The kernel lists TCP connections last, so they are not read: there can be many."""
    state = _LISTENING[protocol]
    with table.open() as lines:
        next(lines)  # the headings
        rows = map(str.split, lines)
        for row in takewhile(lambda row: protocol is Protocol.UDP or row[3] == state, rows):
            if row[3] == state:
                address, _, port = row[1].partition(":")
                yield Socket(Binding(protocol, int(port, 16), _address(address)), int(row[9]))


def _address(text: str) -> str:
    """Convert an address in the kernel's format: 32-bit words in the byte order of the machine."""
    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    return str(ip_address(struct.pack(f"={len(words)}I", *words)))
