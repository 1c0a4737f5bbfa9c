"""The texts of a task's files /etc/hosts and /etc/resolv.conf, as the Docker Engine writes them."""

from collections.abc import Iterable, Sequence

from core.model import DNSConfig
from core.model.dns import RESOLVER

LOCAL_HOSTS = """\
127.0.0.1\tlocalhost
::1\tlocalhost ip6-localhost ip6-loopback
fe00::0\tip6-localnet
ff00::0\tip6-mcastprefix
ff02::1\tip6-allnodes
ff02::2\tip6-allrouters
"""
_HOST_GATEWAY = "host-gateway"


def hosts(base: str, extra: Iterable[str], gateway: str, addresses: Iterable[str], hostname: str, domain: str) -> str:
    """Return `base`, followed by the spec's `extra` lines and by the names of the task's `addresses`.

    `gateway` replaces the word `host-gateway`.
    """
    lines = base.splitlines()
    for address, *names in map(str.split, extra):
        lines += [f"{gateway if address == _HOST_GATEWAY else address}\t{name}" for name in names]
    full = f"{hostname}.{domain}" if domain else hostname
    own = " ".join(dict.fromkeys((full, full.partition(".")[0])))
    return _text([*lines, *(f"{address}\t{own}" for address in addresses)])


def resolv_conf(own: DNSConfig, defaults: DNSConfig) -> str:
    """Return the file for the settings `own`. Those that are empty come from `defaults`."""
    search = [domain for domain in own.search or defaults.search if domain != "."]
    lines = [f"nameserver {server}" for server in own.nameservers or defaults.nameservers]
    for key, values in (("search", search), ("options", own.options or defaults.options)):
        if values:
            lines.append(" ".join((key, *values)))
    return _text(lines)


def with_resolver(own: DNSConfig, defaults: DNSConfig) -> DNSConfig:
    """Return the settings of a task in the cluster's networks. `own` has the servers that the relay cannot ask."""
    options = own.options or defaults.options
    if not any(option.startswith("ndots:") for option in options):
        options = (*options, "ndots:0")  # the networks' names come before those in search domains
    return DNSConfig((RESOLVER, *own.nameservers), own.search, options)


def _text(lines: Sequence[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
