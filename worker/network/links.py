"""Reads and changes the kernel's devices, forwarding entries and routes.

One process of `ip` or `bridge` runs many commands, because one process per command would take seconds in a large
network. Most changes of entries need no process (see entries.py).
"""

import json
import os
import re
import socket
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any

from core.errors import FailedPrecondition
from core.model.node_addresses import OVERLAY_ADDRESSES
from core.programs import run_program
from worker.network import rtnetlink
from worker.network.entries import change_entries
from worker.network.plan import (
    DEFAULT_BRIDGE,
    LOOPBACK,
    ROUTE_PROTOCOL,
    Device,
    Plan,
    Underlay,
    commands,
    is_bridge,
    is_device,
)

_IPV6_ADDRESSES = Path("/proc/thread-self/net/if_inet6")
_DEVICES = Path("/sys/class/net")
AGEING_TIME = 4_000_000_000
"""Hundredths of a second (more than a year) until a bridge forgets at which port a container is."""
_FAILED = re.compile(r"^Command failed -:(\d+)$")

Failures = dict[str, str]
"""Maps failed commands to the kernel's messages."""


class Links:
    """The kernel's state in the network namespace of this process. All methods block."""

    def __init__(self) -> None:
        self._current: Plan | None = None
        """The kernel's state after the last change; None if it is unknown."""

    def apply(self, wanted: Plan, underlay: Underlay | None = None) -> Failures:
        """Change the kernel's state to `wanted`. Return the commands that failed. For `underlay`, see `commands`."""
        if self._current is not None and not _run(self._current, wanted, underlay):
            self._current = wanted
            return {}
        self._current = None
        failures = _run(read(), wanted, underlay)
        if not failures:
            self._current = wanted
        return failures

    def forget(self) -> None:
        """Make the next call of `apply` read the kernel's state."""
        self._current = None

    def damage(self) -> list[str]:
        """Read the kernel's state for the next call of `apply`. Return the commands that undo others' changes."""
        expected, self._current = self._current, None
        if expected is None:
            return []
        self._current = read()
        existing = {name for _, name in socket.if_nameindex()}
        if not all(device.bridge in existing for device in expected.devices.values()):
            return []  # the network was removed, or the missing bridge is reported as its error
        return [line for lines in commands(self._current, expected) for line in lines]

    def has_addresses(self) -> bool:
        """Return whether the bridges still have all virtual IPv6 addresses. An engine may remove some at its start."""
        wanted = self._current.virtual_ips if self._current is not None else ()
        return {item for item in wanted if item[0] != LOOPBACK} <= _ipv6_addresses()


def read() -> Plan:
    """Return the kernel's state, with this program's devices and routes only."""
    links = query("ip", "-details", "link", "show", "type", "vxlan")
    devices = {link["ifname"]: _device(link) for link in links if is_device(link["ifname"])}
    nodes, ports, neighbours = {}, set(), {}
    if devices:
        for entry in query("bridge", "fdb", "show"):
            key = entry["ifname"], entry["mac"]
            if entry["ifname"] in devices and "dst" in entry:
                nodes[key] = entry["dst"]
            elif entry["ifname"] in devices and "master" in entry and entry["state"] == "static":
                ports.add(key)
        for entry in query("ip", "neigh", "show", "nud", "permanent"):
            if entry["dev"] in devices:
                neighbours[entry["dev"], entry["dst"]] = entry["lladdr"]
    routes = query("ip", "route", "show", "table", "local", "dev", LOOPBACK, "proto", ROUTE_PROTOCOL)
    virtual_ips = {(LOOPBACK, route["dst"]) for route in routes} | _ipv6_addresses()
    main_routes = query("ip", "route", "show", str(OVERLAY_ADDRESSES), "proto", ROUTE_PROTOCOL)
    to_nodes = {(route["dev"], route.get("prefsrc", "")) for route in main_routes}
    return Plan(devices, nodes, frozenset(ports), neighbours, frozenset(virtual_ips), frozenset(to_nodes))


def adapt_ports() -> Mapping[str, str]:
    """Configure the ports of this program's bridges. Return all ports, each with the name of its bridge.

    In hairpin mode, a bridge can send a packet out of the port at which it arrived. So a container that connects
    to its own service can be connected to itself.
    """
    ports = [port for port in rtnetlink.bridge_ports() if is_bridge(port.bridge) or port.bridge == DEFAULT_BRIDGE]
    lines = []
    for name, bridge, is_hairpin in ports:
        if is_device(name):
            use_all_processors(name)
        elif not is_hairpin:
            use_all_processors(name)
            # Without packets, a bridge forgets a container's port. Most packets skip the bridge (see fast_path.py).
            lines.append(f"link set dev {bridge} type bridge ageing_time {AGEING_TIME}")
            lines.append(f"link set dev {name} type bridge_slave hairpin on")
    run_batch("ip", lines)  # failures are ignored: a container may have ended in the meantime
    return {port.name: port.bridge for port in ports}


def use_all_processors(device: str) -> None:
    """Let all processors handle packets that arrive at the device, unless somebody has already chosen some.

    By default, one processor does the whole work for a packet between nodes, which limits the speed of a connection.
    """
    with suppress(OSError):  # the device was removed meanwhile, or the setting is read-only, as in some containers
        for setting in (_DEVICES / device / "queues").glob("rx-*/rps_cpus"):
            if not setting.read_text().strip("0,\n"):
                setting.write_text(processor_mask(os.cpu_count() or 1))


def processor_mask(count: int) -> str:
    """Return the kernel's bit mask for the first `count` processors, in groups of 32 bits."""
    whole, rest = divmod(count, 32)
    return ",".join([f"{(1 << rest) - 1:x}"] * bool(rest) + ["ffffffff"] * whole)


def remove_bridges(kept: Container[str]) -> None:
    """Delete this program's bridges that are not in `kept`. Such bridges remain if the engine's data is deleted."""
    names = [name for _, name in socket.if_nameindex() if is_bridge(name)]
    run_batch("ip", [f"link delete {name}" for name in names if name not in kept])


def _ipv6_addresses() -> set[tuple[str, str]]:
    """Return the bridges' virtual IPs. Only these have the prefix length 128 (hexadecimal 80)."""
    try:
        lines = _IPV6_ADDRESSES.read_text().splitlines()
    except FileNotFoundError:  # the kernel has no IPv6
        return set()
    found = set()
    for line in lines:
        digits, _, prefix_length, _, _, interface = line.split()
        if is_bridge(interface) and prefix_length == "80":
            found.add((interface, str(IPv6Address(bytes.fromhex(digits)))))
    return found


def _device(link: dict[str, Any]) -> Device:
    data = link["linkinfo"]["info_data"]
    is_up = "UP" in link["flags"]
    bridge = link.get("master", "") if is_up else ""  # the empty name makes `apply` replace the device
    local = data.get("local", data.get("local6", ""))
    return Device(bridge, data["id"], data["port"], local, link["mtu"], is_encrypted="link_netnsid" in link)


def _run(old: Plan, new: Plan, underlay: Underlay | None) -> Failures:
    links, forwarding, addresses = commands(old, new, underlay)
    failures = run_batch("ip", links)
    return failures | run_batch("bridge", change_entries(forwarding)) | run_batch("ip", change_entries(addresses))


def run_batch(program: str, lines: Sequence[str]) -> Failures:
    """Run all `lines`, even if some fail."""
    if not lines:
        return {}
    done = run_program([program, "-force", "-batch", "-"], "\n".join(lines))
    failures: Failures = {}
    reasons: list[str] = []
    for line in done.stderr.splitlines():
        if failed := _FAILED.match(line):
            failures[lines[int(failed[1]) - 1]] = "; ".join(reasons) or "unknown error"
            reasons = []
        else:
            reasons.append(line.strip())
    if done.returncode and not failures:
        raise FailedPrecondition(f"{program} failed: {done.stderr.strip()}")
    return failures


def run_all(lines: Sequence[str]) -> None:
    """Run `lines` with `ip`. Raises FailedPrecondition for the first one that fails."""
    for line, reason in run_batch("ip", lines).items():
        raise FailedPrecondition(f"the kernel refuses `ip {line}`: {reason}")


def query(program: str, *arguments: str) -> list[dict[str, Any]]:
    done = run_program([program, "-json", *arguments])
    if done.returncode:
        raise FailedPrecondition(f"`{program} {' '.join(arguments)}` failed: {done.stderr.strip()}")
    found: list[dict[str, Any]] = json.loads(done.stdout or "[]")
    return [entry for entry in found if entry]
