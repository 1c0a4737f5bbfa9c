"""The network namespace of the DNS server's listening sockets.

There, the sockets do not occupy port 53 of the host, and the host's firewall does not filter their packets. The kernel
deletes the namespace and its link when the relay ends.
"""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from core.linux.dns_link import DNS_LINK, DNS_MAC
from core.programs import run_program

_CURRENT = "/proc/thread-self/ns/net"

# Every address is local for incoming packets and for sockets. Every outgoing packet leaves through the link.
_ROUTING = """
link set lo up
rule add priority 1 iif lo lookup main
rule add priority 2 lookup local
rule delete priority 0
route add local default dev lo table local
"""
# Nothing splits packets on their way to a container, so they must fit the MTU of any network.
_LINK = f"""
link set server address {DNS_MAC} arp off up
route add default dev server mtu lock 576
"""


class ServerNamespace:
    """All methods but `close` raise OSError if the kernel refuses a step."""

    def __init__(self) -> None:
        self._file: int | None = None
        self._link = 0
        """The interface index of the host's end of the link; 0 until the link is complete."""

    def connect(self) -> None:
        """Create the namespace and its link to the host, unless they exist."""
        if self._file is None:
            with _returning():
                os.unshare(os.CLONE_NEWNET)
                _ip(_ROUTING)
                self._file = os.open(_CURRENT, os.O_RDONLY)
        if not self._link or self._link != _link_number():
            _delete_link()  # the kernel deletes the link of a killed relay with a delay
            namespace = f"/proc/{os.getpid()}/fd/{self._file}"
            _ip(f"link add {DNS_LINK} address {DNS_MAC} up type veth peer name server netns {namespace}")
            with self.entered():
                _ip(_LINK)
            self._link = _link_number()

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Run the block in the namespace. Sockets that the block creates stay there. Call `connect` first."""
        assert self._file is not None
        with _returning():
            os.setns(self._file, os.CLONE_NEWNET)
            yield

    def close(self) -> None:
        if self._file is not None:
            _delete_link()
            os.close(self._file)
            self._file, self._link = None, 0


@contextmanager
def _returning() -> Iterator[None]:
    """Move this thread back to its current namespace when the block ends."""
    with open(_CURRENT, "rb", buffering=0) as host:
        try:
            yield
        finally:
            os.setns(host, os.CLONE_NEWNET)


def _link_number() -> int:
    try:
        return socket.if_nametoindex(DNS_LINK)
    except OSError:
        return 0


def _delete_link() -> None:
    if _link_number():
        with suppress(OSError):  # the kernel was faster
            _ip(f"link delete {DNS_LINK}")


def _ip(commands: str) -> None:
    done = run_program(["ip", "-batch", "-"], commands)
    if done.returncode:
        raise OSError(0, f"`ip` failed: {' '.join(done.stderr.split())}")
