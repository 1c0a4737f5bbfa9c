"""The DNS servers that a host uses, whichever program forwards its queries."""

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from core.model import DNSConfig
from worker.network.dns.resolvers import container_defaults, dns_servers
from worker.network.host_subnets import summarized

STUB = "nameserver 127.0.0.53\n# nameserver 10.9.9.9\noptions edns0\n"


def servers(root: Path, files: dict[str, str]) -> set[str]:
    for name, text in {"etc/resolv.conf": STUB, **files}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return set(map(str, dns_servers(root)))


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("etc/resolv.conf", "search example.org\nnameserver 10.0.0.2\nnameserver fd00::53%eth0\nnameserver 1.2.3.400"),
        ("run/systemd/resolve/resolv.conf", "nameserver 10.0.0.2\nnameserver fd00::53\n"),
        ("run/systemd/resolve/netif/7", "LLMNR=yes\nSERVERS=10.0.0.2:853#dns.example [fd00::53]:53\nDOMAINS=~corp\n"),
        ("run/systemd/netif/links/2", "NTP=10.9.9.9\nDNS=10.0.0.2 fd00::53\n"),
        ("run/NetworkManager/no-stub-resolv.conf", "nameserver 10.0.0.2\nnameserver fd00::53\n"),
        ("run/resolvconf/interface/eth0.dhclient", "nameserver 10.0.0.2\nnameserver fd00::53\n"),
        ("etc/dnsmasq.d/corp", "server=/corp/9.9.9.10.in-addr.arpa/10.0.0.2#53\nserver=fd00::53\n#server=10.9.9.9\n"),
        ("etc/unbound/unbound.conf.d/corp.conf", "forward-zone:\n forward-addr: 10.0.0.2@53\n stub-addr: fd00::53\n"),
        ("etc/docker/daemon.json", '{"bip": "10.9.9.9/24", "dns": [\n"10.0.0.2", "fd00::53"], "dns-search": ["a"]}'),
    ],
)
def test_servers_behind_a_stub_resolver_are_found(tmp_path: Path, name: str, text: str) -> None:
    assert servers(tmp_path, {name: text}) == {"10.0.0.2", "fd00::53"}


def test_servers_in_the_command_line_of_the_engine_are_found(tmp_path: Path) -> None:
    command = ("dockerd", "--dns", "10.0.0.2", "--dns=10.0.0.3", "--bip", "10.9.9.9/24", "--config-file=/snap/d.json")
    files = {"run/docker.pid": "77", "proc/77/cmdline": "\0".join(command), "snap/d.json": '{"dns": ["10.0.0.4"]}'}
    assert servers(tmp_path, files) == {"10.0.0.2", "10.0.0.3", "10.0.0.4"}


def test_settings_of_the_engine_come_before_those_of_the_host(tmp_path: Path) -> None:
    servers(tmp_path, {"etc/resolv.conf": "nameserver 10.0.0.2\ndomain x\nsearch a b\noptions edns0\noptions ndots:2"})
    assert container_defaults(tmp_path) == DNSConfig((), ("a", "b"), ("edns0", "ndots:2"))
    settings = '{"dns": ["10.0.0.4", "10.0.0.3"], "dns-search": ["c"], "dns-opts": ["ndots:3"]}'
    servers(tmp_path, {"etc/docker/daemon.json": settings})
    assert container_defaults(tmp_path) == DNSConfig(("10.0.0.4", "10.0.0.3"), ("c",), ("ndots:3",))


def test_many_routes_are_summarized_and_stay_covered() -> None:
    routes = {IPv4Network("10.0.0.0/8"), *IPv4Network("10.7.0.0/16").subnets(new_prefix=24)}
    assert set(map(str, summarized(routes, 3))) == {"10.0.0.0/8", "10.7.0.0/17", "10.7.128.0/17"}
