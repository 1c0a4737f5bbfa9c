"""Finds the DNS servers that this host and its Docker Engine use, also those behind a stub resolver."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from worker.network.netlink import IPAddress

_NAMESERVER = re.compile(r"^\s*nameserver\s+(.*)", re.MULTILINE)
_SYSTEMD = re.compile(r"^(?:DNS|SERVERS)=(.*)", re.MULTILINE)
_DNSMASQ = re.compile(r"^\s*server=(?:.*/)?(.*)", re.MULTILINE)
_UNBOUND = re.compile(r"^\s*(?:forward|stub)-addr:(.*)", re.MULTILINE)
_ENGINE_SETTING = re.compile(r'"dns"\s*:\s*\[(.*?)]', re.DOTALL)
_ENGINE_FLAG = re.compile(r"\0--dns[=\0]([^\0]*)")
_ENGINE_FILE = re.compile(r"\0--config-file[=\0]/([^\0]*)")
_ADDRESS = re.compile(r"\d+\.\d+\.\d+\.\d+|[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:]*")
"""Matches an address without the port, interface or server name that can follow it."""

_FILES = {
    "etc/resolv.conf": _NAMESERVER,
    "run/systemd/resolve/resolv.conf": _NAMESERVER,
    # The file above lacks servers that answer only for some domains, such as those of a VPN.
    "run/systemd/resolve/netif/*": _SYSTEMD,
    "run/systemd/netif/links/*": _SYSTEMD,
    "run/NetworkManager/no-stub-resolv.conf": _NAMESERVER,
    "run/resolvconf/*/*": _NAMESERVER,
    "run/dnsmasq/resolv.conf": _NAMESERVER,
    "etc/dnsmasq.conf": _DNSMASQ,
    "etc/dnsmasq.d/*": _DNSMASQ,
    "etc/NetworkManager/dnsmasq.d/*": _DNSMASQ,
    "etc/unbound/unbound.conf": _UNBOUND,
    "etc/unbound/unbound.conf.d/*": _UNBOUND,
}


def dns_servers(root: Path = Path("/")) -> set[IPAddress]:
    """Return the servers that the configuration files below `root` name, without loopback addresses."""
    lists = [
        servers
        for pattern, line in _FILES.items()
        for path in root.glob(pattern)
        for servers in line.findall(_read(path))
    ]
    return {address for address in _addresses([*lists, *_engine_servers(root)]) if not address.is_loopback}


def _engine_servers(root: Path) -> list[str]:
    """Return the engine's setting `dns`, from its command line and its file. The engine's API does not show it."""
    pid = _read(root / "run/docker.pid").strip()
    command = _read(root / "proc" / pid / "cmdline") if pid.isdecimal() else ""
    file = _ENGINE_FILE.search(command)
    settings = _read(root / (file[1] if file else "etc/docker/daemon.json"))
    return [*_ENGINE_FLAG.findall(command), *_ENGINE_SETTING.findall(settings)]


def _addresses(texts: Iterable[str]) -> Iterator[IPAddress]:
    for text in texts:
        for found in _ADDRESS.findall(text):
            with suppress(ValueError):
                yield ip_address(found)


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:  # the host does not have this program
        return ""
