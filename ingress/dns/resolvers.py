"""The DNS servers that the host is configured to use."""

import os

from core.host_addresses import is_ip_address

RESOLV_CONF = "/etc/resolv.conf"
_DEFAULT = ("127.0.0.1",)
"""Used if the file lists no server. The C library has the same default."""


class HostServers:
    """Reads the servers from the file `path`, and reads the file again when it has changed."""

    def __init__(self, path: str = RESOLV_CONF) -> None:
        self._path = path
        self._state: tuple[int, int, int] | None = None
        self._servers: tuple[str, ...] = _DEFAULT

    def addresses(self) -> tuple[str, ...]:
        """Return the servers' addresses. If the file cannot be read, return the last known addresses."""
        try:
            status = os.stat(self._path)
            state = (status.st_mtime_ns, status.st_ino, status.st_size)
            if state != self._state:
                with open(self._path, encoding="utf-8", errors="replace") as file:
                    self._servers = nameservers(file.read()) or _DEFAULT
                self._state = state
        except OSError:
            pass
        return self._servers


def nameservers(text: str) -> tuple[str, ...]:
    """Return the addresses in the `nameserver` lines of `text`, without repeated and invalid addresses."""
    found = []
    for line in text.splitlines():
        words = line.split()
        if len(words) > 1 and words[0] == "nameserver" and is_ip_address(words[1]) and words[1] not in found:
            found.append(words[1])
    return tuple(found)
