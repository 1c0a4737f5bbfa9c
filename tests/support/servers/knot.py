"""Runs the DNS server Knot for the zone example.com. It accepts updates (RFC 2136) that are signed with `KEY`."""

import base64
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import dns.message
import dns.query

from tests.support.lab.cluster import accepts
from tests.support.waiting import wait_for

KEY = base64.b64encode(b"the key of the zone example.com.").decode()
"""The secret of the TSIG key `acme`, for hmac-sha256."""
_SETTINGS = """
server:
  listen: {address}@53
  rundir: {folder}
log:
  - target: stderr
    any: info
database:
  storage: {folder}
key:
  - id: acme
    algorithm: hmac-sha256
    secret: {key}
acl:
  - id: challenges
    key: acme
    action: update
    update-type: TXT
zone:
  - domain: example.com
    file: {folder}/zone
    acl: challenges
"""
_ZONE = """
$TTL 60
@ SOA ns ops 1 60 60 60 60
@ NS ns
ns A {address}
"""


@contextmanager
def run_knot(address: str) -> Iterator[None]:
    """Serve the zone on port 53 of `address`, because lexicon can use no other port."""
    with tempfile.TemporaryDirectory(prefix="knot") as folder:
        Path(folder, "settings").write_text(_SETTINGS.format(address=address, folder=folder, key=KEY))
        Path(folder, "zone").write_text(_ZONE.format(address=address))
        with subprocess.Popen(["knotd", "--config", f"{folder}/settings"]) as process:
            try:
                wait_for("Knot listens", lambda: accepts(address, 53))
                yield
            finally:
                process.kill()


def texts_of(name: str, server: str) -> list[str]:
    """Return the values of the name's TXT records."""
    response = dns.query.tcp(dns.message.make_query(name, "TXT"), server, timeout=10)
    return [record.to_text().strip('"') for records in response.answer for record in records]
