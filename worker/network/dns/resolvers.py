"""Reads the DNS settings of this host and its Docker Engine, including the servers behind a stub resolver."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from core.model import DNSConfig
from worker.network.rtnetlink import IPAddress

_NAMESERVER = re.compile(r"^\s*nameserver\s+(.*)", re.MULTILINE)
_SYSTEMD = re.compile(r"^(?:DNS|SERVERS)=(.*)", re.MULTILINE)
_DNSMASQ = re.compile(r"^\s*server=(?:.*/)?(.*)", re.MULTILINE)
_UNBOUND = re.compile(r"^\s*(?:forward|stub)-addr:(.*)", re.MULTILINE)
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
    lists += _engine_settings(root).nameservers
    return {address for address in _addresses(lists) if not address.is_loopback}


def container_defaults(root: Path = Path("/")) -> DNSConfig:
    """Return the settings that the engine gives to a container without settings of its own.

    `nameservers` is empty if the engine uses the host's servers.
    """
    engine, host = _engine_settings(root), host_settings(root)
    servers = tuple(map(str, _addresses(engine.nameservers)))
    return DNSConfig(servers, engine.search or host.search, engine.options or host.options)


def host_settings(root: Path = Path("/"), file: str = "etc/resolv.conf") -> DNSConfig:
    lines = [line.split() or [""] for line in _read(root / file).splitlines()]
    search = next((words for key, *words in reversed(lines) if key in ("search", "domain")), [])
    options = (word for key, *words in lines if key == "options" for word in words)
    servers = (word for key, *words in lines if key == "nameserver" for word in words[:1])
    return DNSConfig(tuple(servers), tuple(search), tuple(options))


def outside_servers(root: Path = Path("/")) -> tuple[str, ...]:
    """Return the host's servers that a container reaches over IPv4. Behind a stub resolver, these are the stub's."""
    for file in ("etc/resolv.conf", "run/systemd/resolve/resolv.conf"):
        listed = _addresses(host_settings(root, file).nameservers)
        if found := tuple(str(server) for server in listed if server.version == 4 and not server.is_loopback):
            return found
    return tuple(sorted(str(server) for server in dns_servers(root) if server.version == 4))


def _engine_settings(root: Path) -> DNSConfig:
    """Return the engine's DNS settings, from its command line and its file. The engine's API does not show them."""
    pid = _read(root / "run/docker.pid").strip()
    command = _read(root / "proc" / pid / "cmdline") if pid.isdecimal() else ""
    file = _ENGINE_FILE.search(command)
    settings = _read(root / (file[1] if file else "etc/docker/daemon.json"))

    def values(flag: str, key: str) -> tuple[str, ...]:
        listed = "".join(re.findall(rf'"{key}"\s*:\s*\[(.*?)]', settings, re.DOTALL))
        return (*re.findall(rf"\0--{flag}[=\0]([^\0]*)", command), *re.findall(r'"([^"]*)"', listed))

    return DNSConfig(values("dns", "dns"), values("dns-search", "dns-search"), values("dns-opt", "dns-opts"))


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
