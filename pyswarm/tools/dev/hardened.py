"""Sets up a simulated host like a typical server: with a default-deny firewall and a stub resolver."""

import socket
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingUDPServer
from threading import Thread

from core.model import tunnels
from core.ports import DATA_PATH_PORT, DNS_PORT, JOINING_OFFSET, MANAGER_PORT, RELAY_PORT
from ingress.dns.resolvers import RESOLV_CONF, nameservers
from pyswarm.tools.dev.shell import run

PUBLISHED_PORTS = "8000:8999"
"""The range that the firewall opens for published ports."""
STUB = "127.0.0.53"
REAL_SERVERS = Path("/run/systemd/resolve/resolv.conf")
"""The file in which systemd-resolved lists the servers to which it forwards queries."""
REAL_SERVER = "10.0.0.2"
"""The usual DNS server of a cloud network. The host has no route to it."""

_FORWARD_SECONDS = 2.0
_MAX_MESSAGE = 65535
_SERVER_FAILURE = b"\x81\x82"
"""The flags of a response with the code SERVFAIL."""


def start_firewall() -> None:
    """Drop all incoming and forwarded packets, except those to the documented ports. The rules are like ufw's."""
    for command, icmp in (("iptables", "icmp"), ("ip6tables", "ipv6-icmp")):
        for rule in (
            "-i lo",
            "-m conntrack --ctstate RELATED,ESTABLISHED",
            f"-p {icmp}",
            *(f"-p tcp --dport {port}" for port in (MANAGER_PORT, MANAGER_PORT + JOINING_OFFSET, RELAY_PORT)),
            *(f"-p udp --dport {port}" for port in (DATA_PATH_PORT, tunnels.PORT)),
            *(f"-p {protocol} --dport {PUBLISHED_PORTS}" for protocol in ("tcp", "udp")),
        ):
            run(command, "-A", "INPUT", *rule.split(), "-j", "ACCEPT")
        for chain in ("INPUT", "FORWARD"):
            run(command, "-P", chain, "DROP")


def start_stub_resolver() -> None:
    """Write the files of systemd-resolved, and forward UDP queries in a thread. Call this when /run is mounted."""
    REAL_SERVERS.parent.mkdir(parents=True)
    REAL_SERVERS.write_text(f"nameserver {REAL_SERVER}\n")
    stub = REAL_SERVERS.with_name("stub-resolv.conf")
    stub.write_text(f"nameserver {STUB}\n")
    target = Path(RESOLV_CONF).resolve()
    if not target.exists():  # a link into this machine's /run
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch()
    run("mount", "--bind", str(stub), str(target))
    Thread(target=ThreadingUDPServer((STUB, DNS_PORT), _Query).serve_forever, daemon=True).start()


class _Query(BaseRequestHandler):
    def handle(self) -> None:
        query, server = self.request
        server.sendto(_response(query), self.client_address)


def _response(query: bytes) -> bytes:
    """Return the response of the first real server that answers."""
    for address in nameservers(REAL_SERVERS.read_text()):
        try:
            with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as client:
                client.settimeout(_FORWARD_SECONDS)
                client.connect((address, DNS_PORT))
                client.send(query)
                return client.recv(_MAX_MESSAGE)
        except OSError:
            continue
    return query[:2] + _SERVER_FAILURE + query[4:]
