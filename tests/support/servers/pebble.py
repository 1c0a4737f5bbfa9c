"""Runs Let's Encrypt's test authority `pebble`, with `pebble-challtestsrv` as its only DNS server."""

import json
import os
import socket
import ssl
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection, HTTPSConnection
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from core.model import AcmeSettings
from identity.keys import key_pem, new_key
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import accepts
from tests.support.lab.routes import wait_for_status
from tests.support.ports import free_port
from tests.support.waiting import wait_for

PROGRAMS = ("pebble", "pebble-challtestsrv")
EAB_KEY_ID = "tester"
EAB_KEY = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"


class Pebble:
    """A name has no DNS record until `point` is called."""

    def __init__(self, folder: Path, address: str) -> None:
        self.folder = folder
        self.address = address
        self.port, self.admin_port, self.dns_port, self.dns_admin_port = range(first := free_port(4), first + 4)
        self.directory = f"https://{address}:{self.port}/dir"
        self.resolver = f"{address}:{self.dns_port}"
        self.server_certificate = folder / "server.pem"
        self.root = folder / "root.pem"
        """The file with the root of the issued certificates, for `curl --cacert`."""

    @property
    def settings(self) -> AcmeSettings:
        """The router's settings for this authority, with consent."""
        ca = self.server_certificate.read_text()
        return AcmeSettings(self.directory, accepted_directory=self.directory, ca=ca, resolvers=(self.resolver,))

    @property
    def server_context(self) -> ssl.SSLContext:
        """The context for another server with pebble's self-signed certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.server_certificate, self.folder / "server.key")
        return context

    @property
    def flags(self) -> tuple[str, ...]:
        """The flags of `pyswarm router update` for this authority, without `--acme-accept-terms`."""
        ca = str(self.server_certificate)
        return ("--acme-directory", self.directory, "--acme-ca", ca, "--acme-resolver", self.resolver)

    @property
    def dns_script(self) -> str:
        """A DNS-01 job for `sh -c SCRIPT job ACTION RECORD VALUE` in busybox."""
        body = r'"{\"host\":\"$2\",\"value\":\"$3\"}"'
        url = f"http://{self.address}:{self.dns_admin_port}/$verb-txt"
        return f'verb=set; [ "$1" = present ] || verb=clear; wget -qO- --post-data {body} {url}'

    @property
    def log(self) -> str:
        return (self.folder / "pebble.log").read_text()

    @property
    def orders(self) -> int:
        return self.log.count("Added order ")

    @property
    def requests(self) -> int:
        return self.log.count("-> calling handler")

    def point(self, name: str, *addresses: str) -> None:
        """Replace the A and AAAA records of `name`."""
        for kind, version in (("a", 4), ("aaaa", 6)):
            self.change_dns(f"clear-{kind}", host=name)
            if chosen := [address for address in addresses if ip_address(address).version == version]:
                self.change_dns(f"add-{kind}", host=name, addresses=chosen)

    def change_dns(self, action: str, **body: object) -> None:
        connection = HTTPConnection(self.address, self.dns_admin_port, timeout=30)
        try:
            connection.request("POST", f"/{action}", json.dumps(body))
            assert connection.getresponse().status == 200
        finally:
            connection.close()

    def save_root(self) -> None:
        context = ssl.create_default_context(cafile=self.server_certificate)
        connection = HTTPSConnection(self.address, self.admin_port, timeout=30, context=context)
        try:
            connection.request("GET", "/roots/0")
            self.root.write_bytes(connection.getresponse().read())
        finally:
            connection.close()


@contextmanager
def run_pebble(
    address: str = "127.0.0.1",
    http_port: int = 80,
    lifetime: int = 90 * 86400,
    needs_eab: bool = False,
    resolver: str = "",
) -> Iterator[Pebble]:
    """Run the authority on `address`, with certificates for `lifetime` seconds. It validates at `http_port`.

    For the lab, give this machine's address in it, `str(CONFIG.subnet[1])`, after the hosts are up.
    With `resolver`, which is `ADDRESS:PORT`, the authority and its `settings` use that DNS server instead of their own.
    """
    with ExitStack() as stack:
        pebble = Pebble(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pebble"))), address)
        folder = pebble.folder
        certificate, key = server_certificate(address)
        pebble.server_certificate.write_bytes(certificate)
        (folder / "server.key").write_bytes(key)
        config = {
            "listenAddress": f"{address}:{pebble.port}",
            "managementListenAddress": f"{address}:{pebble.admin_port}",
            "certificate": "server.pem",
            "privateKey": "server.key",
            "httpPort": http_port,
            "certificateValidityPeriod": lifetime,
            "externalAccountBindingRequired": needs_eab,
            "externalAccountMACKeys": {EAB_KEY_ID: EAB_KEY},
        }
        (folder / "config.json").write_text(json.dumps({"pebble": config}))
        unused = [f"-{name}=" for name in ("http01", "https01", "tlsalpn01", "defaultIPv4", "defaultIPv6")]
        dns = (f"-dns01={pebble.resolver}", f"-management={address}:{pebble.dns_admin_port}", *unused)
        stack.enter_context(_running(folder, "pebble-challtestsrv", *dns))
        pebble.resolver = resolver or pebble.resolver
        stack.enter_context(_running(folder, "pebble", "-config=config.json", f"-dnsserver={pebble.resolver}"))
        for port in (pebble.dns_port, pebble.dns_admin_port, pebble.port, pebble.admin_port):
            wait_for(f"pebble listens on port {port}", lambda port=port: accepts(address, port))
        pebble.save_root()
        yield pebble


def served(host: Host, name: str, pebble: Pebble) -> str:
    """Return the serial number of the verified certificate."""
    context = ssl.create_default_context(cafile=pebble.root)
    with (
        socket.create_connection((host.address, 443), timeout=10) as plain,
        context.wrap_socket(plain, server_hostname=name) as connection,
    ):
        return str(connection.getpeercert()["serialNumber"])


def serial_numbers(hosts: list[Host], name: str, pebble: Pebble) -> set[str]:
    for host in hosts:
        wait_for_status(host, f"https://{name}/", ca=pebble.root)
    return {served(host, name, pebble) for host in hosts}


def server_certificate(address: str) -> tuple[bytes, bytes]:
    """Return a self-signed certificate for an IP address, and its key."""
    key, now = new_key(), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "test authority")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(1), now + timedelta(1))
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), False)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM), key_pem(key)


@contextmanager
def _running(folder: Path, *command: str) -> Iterator[None]:
    # Without reuse of authorizations, each order is validated.
    environment = os.environ | {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0"}
    with (
        (folder / f"{command[0]}.log").open("w") as log,
        subprocess.Popen(command, cwd=folder, env=environment, stdout=log, stderr=log) as process,
    ):
        try:
            yield
        finally:
            process.kill()
