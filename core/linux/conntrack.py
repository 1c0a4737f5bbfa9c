"""Deletes entries of the kernel's connection table (conntrack).

Reading the whole table can take 10 ms or more. Each call reads it at most once per address family. The next packets
of a deleted connection count as a new connection. All calls raise OSError if the kernel refuses the request.
"""

import socket
import struct
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from typing import NamedTuple

from core.linux import netlink

_GET, _DELETE = 1 << 8 | 1, 1 << 8 | 2
"""The messages IPCTNL_MSG_CT_GET and IPCTNL_MSG_CT_DELETE of the subsystem NFNL_SUBSYS_CTNETLINK."""
_ORIGINAL, _REPLY, _MARK, _ZONE, _MARK_MASK = 1, 2, 8, 18, 21
"""Attributes of a connection. The first two have the addresses and ports of its packets in each direction."""
_STATE, _TRANSLATED = 3, 0x30
"""The attribute CTA_STATUS, and its bits for a translated source and destination."""
_ADDRESSES, _SENDERS = 1, (1, 3)
"""`_ADDRESSES` is the attribute that holds the addresses of one direction. `_SENDERS` are the attributes inside it that
hold the sender's address (IPv4, IPv6)."""
_RECEIVER = 2
"""The attribute inside `_ADDRESSES` that holds the receiver's IPv4 address."""
_TRANSPORT, _PROTOCOL, _PORTS = 2, 1, (2, 3)
"""`_TRANSPORT` is the attribute that holds the protocol of one direction, and the sender's and the receiver's port."""
_HEADER = struct.Struct("=B3x")
"""Each message of netfilter begins with the address family."""
_NUMBER = struct.Struct("!I")

_Connection = Mapping[int, bytes]
"""The values of a connection's attributes by type."""


class Flow(NamedTuple):
    """A UDP connection over IPv4."""

    source: str
    source_port: int
    destination: str
    destination_port: int
    responder: str
    """The destination after the translation of addresses."""


class Connections:
    """The connection table of the network namespace in which the first method call runs.

    Its socket stays open, because closing it after a change of the packet filter's rules takes 10 ms or more.
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def delete(self, marks: Collection[int]) -> None:
        """Delete all IPv4 connections with one of these marks."""
        if not marks:
            return
        with self._opened() as sock:
            if len(marks) == 1:
                _delete(sock, socket.AF_INET, _with_mark(*marks))
            else:
                _delete_each(sock, socket.AF_INET, lambda item: _mark(item) in marks)

    def delete_forwarded(self, mark: int, destinations: Collection[str]) -> None:
        """Delete the connections with this mark that are forwarded to one of these IPv4 and IPv6 addresses."""
        addresses = {ip_address(destination).packed for destination in destinations}
        for family, size in ((socket.AF_INET, 4), (socket.AF_INET6, 16)):
            if any(len(address) == size for address in addresses):
                with self._opened() as sock:
                    _delete_each(sock, family, lambda item: _sender(item[_REPLY]) in addresses, _with_mark(mark))

    def delete_flows(self, ports: Collection[int], is_selected: Callable[[Flow], bool]) -> None:
        """Delete the selected UDP flows over IPv4 from or to one of these ports."""
        with self._opened() as sock:
            _delete_each(
                sock, socket.AF_INET, lambda item: (flow := _flow(item, ports)) is not None and is_selected(flow)
            )

    def delete_untranslated(self, is_selected: Callable[[bytes, bytes], bool]) -> None:
        """Delete connections whose addresses are not translated. `is_selected` gets the packed addresses of the
        client and the server."""

        def is_concerned(item: _Connection) -> bool:
            is_translated = _NUMBER.unpack(item[_STATE])[0] & _TRANSLATED
            return not is_translated and is_selected(_sender(item[_ORIGINAL]), _sender(item[_REPLY]))

        for family in (socket.AF_INET, socket.AF_INET6):
            with self._opened() as sock:
                _delete_each(sock, family, is_concerned)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    @contextmanager
    def _opened(self) -> Iterator[socket.socket]:
        if self._socket is None:
            self._socket = _open()
        try:
            yield self._socket
        except BaseException:
            self.close()  # the socket can still contain a part of a response
            raise


def check_table() -> None:
    """Raise OSError if this program cannot read the table."""
    with _open() as sock:
        for _ in _find(sock, socket.AF_INET, _with_mark(0xFFFFFFFF)):
            pass


def _open() -> socket.socket:
    return netlink.open_socket(netlink.NETFILTER)


def _find(sock: socket.socket, family: int, selection: bytes = b"") -> Iterator[_Connection]:
    """Yield the connections that have all attributes in `selection`."""
    return _request(sock, _GET, netlink.DUMP, family, selection)


def _request(sock: socket.socket, kind: int, flags: int, family: int, selection: bytes) -> Iterator[_Connection]:
    for body in netlink.request(sock, kind, flags, _HEADER.pack(family) + selection):
        yield _attributes(body[_HEADER.size :])


def _attributes(data: bytes) -> dict[int, bytes]:
    return dict(netlink.attributes(data))


def _mark(connection: _Connection) -> int:
    """Return the connection's mark. Some kernels leave out the mark 0."""
    number: int = _NUMBER.unpack(connection[_MARK])[0] if _MARK in connection else 0
    return number


def _sender(direction: bytes) -> bytes:
    """Return the sender's address in the packets of one direction."""
    addresses = _attributes(_attributes(direction)[_ADDRESSES])
    return next(addresses[kind] for kind in _SENDERS if kind in addresses)


def _flow(connection: _Connection, ports: Collection[int]) -> Flow | None:
    """Return None unless the IPv4 connection is a UDP flow from or to one of the ports."""
    original = _attributes(connection[_ORIGINAL])
    transport = _attributes(original[_TRANSPORT])
    if transport[_PROTOCOL][0] != socket.IPPROTO_UDP:
        return None
    source_port, destination_port = (int.from_bytes(transport[kind]) for kind in _PORTS)
    if source_port not in ports and destination_port not in ports:
        return None
    receiver = _attributes(original[_ADDRESSES])[_RECEIVER]
    addresses = (_sender(connection[_ORIGINAL]), receiver, _sender(connection[_REPLY]))
    source, destination, responder = map(socket.inet_ntoa, addresses)
    return Flow(source, source_port, destination, destination_port, responder)


def _with_mark(mark: int) -> bytes:
    """Return the attributes that select connections by their mark."""
    return b"".join(
        netlink.pack_attribute(kind, _NUMBER.pack(value)) for kind, value in ((_MARK, mark), (_MARK_MASK, 0xFFFFFFFF))
    )


def _delete_each(
    sock: socket.socket, family: int, is_selected: Callable[[_Connection], bool], selection: bytes = b""
) -> None:
    """Delete the selected connections among those that have all attributes in `selection`.

    Each connection is read again right before its deletion, because its client may have opened a new one from the same
    port. The kernel's id cannot tell the two apart: the new connection often gets the old one's.
    """
    for connection in [item for item in _find(sock, family, selection) if is_selected(item)]:
        identity = b"".join(
            netlink.pack_attribute(kind | flags, connection[kind])
            for kind, flags in ((_ORIGINAL, netlink.NESTED), (_ZONE, 0))
            if kind in connection
        )
        with suppress(FileNotFoundError):  # the connection has ended
            (current,) = _request(sock, _GET, netlink.ACKNOWLEDGE, family, identity)
            if is_selected(current):
                _delete(sock, family, identity)


def _delete(sock: socket.socket, family: int, selection: bytes) -> None:
    for _ in _request(sock, _DELETE, netlink.ACKNOWLEDGE, family, selection):
        pass
