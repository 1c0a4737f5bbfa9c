"""Decides which entries HAProxy's list of certificates needs, and writes them as files and commands."""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from core.model.router_messages import RouterState
from core.settings.routes import is_wildcard, wildcard_of
from worker.router.config import CERTIFICATE_LIST, CONFIG_FOLDER
from worker.router.layout import HOST, digest
from worker.router.runtime_api import MAX_COMMAND, joined

PLACEHOLDER = f"{CONFIG_FOLDER}/placeholder.pem"
"""The first entry of the list, which HAProxy cannot delete. It is served for no name."""
_BLOCK = re.compile(r"-----BEGIN (CERTIFICATE|(?:RSA |EC )?PRIVATE KEY)-----([A-Za-z0-9+/=\s]*)-----END \1-----", re.A)
_LISTED = re.compile(rf"^{CONFIG_FOLDER}/[0-9a-f]+\.pem", re.M)


@dataclass(frozen=True, slots=True)
class Entry:
    """One host's certificate. Each host has its own entry, so that a new host changes no other entry."""

    certificate_id: str
    filters: str
    pem: bytes = field(repr=False)

    def text(self) -> str:
        """Return only the keys and certificates in `pem`. An empty line would end the payload of a command."""
        blocks = _BLOCK.findall(self.pem.decode("ascii", "replace"))
        lines = ((f"-----BEGIN {kind}-----", *body.split(), f"-----END {kind}-----") for kind, body in blocks)
        return "".join(f"{line}\n" for block in lines for line in block)


def entries_of(state: RouterState) -> dict[str, Entry]:
    """Return the entries by their paths. A path changes with the content."""
    served = {host: item for item in state.certificates for host in item.hosts if HOST.fullmatch(host)}
    below: dict[str, set[str]] = {host: set() for host in served if is_wildcard(host)}
    if below:
        for host in (host for service in state.services for route in service.routes for host in route.hosts):
            if HOST.fullmatch(host) and not is_wildcard(host) and wildcard_of(host) in below:
                below[wildcard_of(host)].add(host)
    entries = {}
    for host, certificate in served.items():
        # HAProxy uses a wildcard for a host without a certificate, and prefers it if only the wildcard has an EC key.
        others = (name for name in below.get(host, ()) if served.get(name) is not certificate)
        excluded = sorted(others, key=lambda name: (name in served, name))
        filters = next(joined([host, *(f"!{name}" for name in excluded)], " "))
        path = f"{CONFIG_FOLDER}/{digest(filters.encode() + b' ' + certificate.pem)}.pem"
        entries[path] = Entry(certificate.id, filters, certificate.pem)
    return entries


def files_of(entries: Iterable[tuple[str, Entry]]) -> dict[str, str]:
    """Return the list and the files of its entries by their paths."""
    files, lines = {}, [f"{PLACEHOLDER} !*\n"]
    for path, entry in entries:
        files[path] = entry.text()
        lines.append(f"{path} {entry.filters}\n")
    return files | {CERTIFICATE_LIST: "".join(lines)}


def listed_paths(response: str) -> Collection[str]:
    """Return the paths in the response to `show ssl crt-list`, without the placeholder."""
    return _LISTED.findall(response)


def adding_commands(path: str, entry: Entry) -> list[tuple[str, str]]:
    """Return the commands that add an entry, each with a part of its response after a success. Raises ValueError."""
    text = entry.text()
    if not 0 < len(text) <= MAX_COMMAND:
        raise ValueError(f"it must have a key and a chain in PEM format, of at most {MAX_COMMAND} bytes")
    return [
        (f"abort ssl cert {path}", ""),  # an earlier daemon may have stopped halfway
        (f"new ssl cert {path}", ""),
        (f"set ssl cert {path} <<\n{text}", "Transaction"),
        (f"commit ssl cert {path}", "Success!"),
        (f"add ssl crt-list {CERTIFICATE_LIST} <<\n{path} {entry.filters}\n", "Success!"),
    ]


def removing_commands(path: str) -> list[str]:
    return [f"abort ssl cert {path}", f"del ssl crt-list {CERTIFICATE_LIST} {path}", f"del ssl cert {path}"]
