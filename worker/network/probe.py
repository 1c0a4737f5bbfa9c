"""Finds this host's features for networks, missing kernel modules, and a small MTU."""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from core.ports import DATA_PATH_PORT
from core.programs import run_program
from worker.network.plan import NodeLink

OVERLAY, IPV6 = "overlay", "ipv6"
PUBLISHED_PORTS = "published-ports"
"""The feature of a node whose kernel forwards published ports, so that tasks see the clients' addresses."""

_SYSCTL = Path("/proc/sys/net")
_BRIDGE_FILTERS = tuple(f"bridge/bridge-nf-call-{name}" for name in ("iptables", "ip6tables", "arptables"))
_BRIDGE_FILTER = _BRIDGE_FILTERS[0]
_IPV6_OFF = "ipv6/conf/all/disable_ipv6"
_FULL_MTU = 1500
_NO_BRIDGE_FILTER = (
    "the kernel module br_netfilter is missing: run `modprobe br_netfilter`, or install the kernel's modules"
)


def prepare() -> str:
    """Turn on the kernel's features for networks. Return the reason if this fails, else an empty string."""
    if not (_SYSCTL / _BRIDGE_FILTER).exists():
        with suppress(FileNotFoundError):  # minimal systems have no modprobe
            run_program(["modprobe", "br_netfilter"])
        # Loading the module makes the packets of all bridges pass the host's firewall, which can cut off virtual
        # machines. pyswarm's bridges have their own setting.
        for setting in _BRIDGE_FILTERS:
            if os.access(_SYSCTL / setting, os.W_OK):
                (_SYSCTL / setting).write_text("0")
    if not (_SYSCTL / _BRIDGE_FILTER).exists():
        return _NO_BRIDGE_FILTER
    if not os.access(_SYSCTL / _BRIDGE_FILTER, os.W_OK):
        return "cannot change the kernel's network settings: run the daemon as root"
    return _vxlan_problem()


def missing_modules() -> Iterator[str]:
    """Yield an error for each kernel module that networks need and this host lacks. Change no settings."""
    if not (_SYSCTL / _BRIDGE_FILTER).exists() and not _can_load("br_netfilter"):
        yield _NO_BRIDGE_FILTER
    if problem := _vxlan_problem():
        yield problem


def _can_load(module: str) -> bool:
    try:
        return not run_program(["modprobe", "--dry-run", module]).returncode
    except FileNotFoundError:
        return False


def _vxlan_problem() -> str:
    """Create a VXLAN device in a temporary namespace, where all ids are free. Return the reason if this fails."""
    if shutil.which("ip") is None:
        return "the command ip is missing: run `apt install iproute2`"
    device = ("probe", "type", "vxlan", "id", "1", "dstport", str(DATA_PATH_PORT))
    added = run_program(["unshare", "--net", "ip", "link", "add", *device])
    if added.returncode:
        return f"the kernel cannot create VXLAN devices ({added.stderr.strip()}): run `modprobe vxlan`"
    return ""


def features() -> tuple[str, ...]:
    """Return the features that networks can have on this host. Call this only after `prepare` has succeeded."""
    return (OVERLAY, IPV6) if _read(_IPV6_OFF) == "0" else (OVERLAY,)


def small_mtu(link: NodeLink) -> Iterator[str]:
    if link.mtu < _FULL_MTU:
        yield (
            f"the link to the other nodes has an MTU of {link.mtu}: use the same MTU on all nodes, or large packets "
            "are lost"
        )


def _read(name: str) -> str:
    try:
        return (_SYSCTL / name).read_text().strip()
    except OSError:
        return ""
