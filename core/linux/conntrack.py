"""Deletes entries of the kernel's connection table (conntrack).

Reading the whole table can take 10 ms or more. Each call reads it at most once per address family. The next packets
of a deleted connection count as a new connection. All calls raise OSError if the kernel refuses the request.
"""

import os
import socket
import struct
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from typing import NamedTuple

_NETFILTER = 12
"""The netlink protocol's number. Python's socket module does not have it."""
_GET, _DELETE = 1 << 8 | 1, 1 << 8 | 2
"""The messages IPCTNL_MSG_CT_GET and IPCTNL_MSG_CT_DELETE of the subsystem NFNL_SUBSYS_CTNETLINK."""
_REQUEST, _ACKNOWLEDGE, _DUMP = 0x1, 0x4, 0x300
_ERROR, _DONE = 2, 3
"""The types of the messages that end an answer."""
_ORIGINAL, _REPLY, _MARK, _ID, _ZONE, _MARK_MASK = 1, 2, 8, 12, 18, 21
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
_TYPE_MASK = 0x3FFF
"""The bits of an attribute's type. The others are flags."""
_HEADER = struct.Struct("=IHHIIBBH")
_ATTRIBUTE = struct.Struct("=HH")
_NUMBER = struct.Struct("!I")
_STATUS = struct.Struct("=i")
_NETLINK_HEADER_SIZE = 16

_Connection = Mapping[int, memoryview]
"""The attributes of a connection by type, each with its header."""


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
        self._netlink: socket.socket | None = None

    def delete(self, marks: Collection[int]) -> None:
        """Delete all IPv4 connections with one of these marks."""
        if not marks:
            return
        with self._opened() as netlink:
            if len(marks) == 1:
                _delete(netlink, socket.AF_INET, _with_mark(*marks))
            else:
                found = [item for item in _find(netlink, socket.AF_INET) if _mark(item) in marks]
                _delete_each(netlink, socket.AF_INET, found)

    def delete_forwarded(self, mark: int, destinations: Collection[str]) -> None:
        """Delete the connections with this mark that are forwarded to one of these IPv4 and IPv6 addresses."""
        addresses = {ip_address(destination).packed for destination in destinations}
        for family, size in ((socket.AF_INET, 4), (socket.AF_INET6, 16)):
            if any(len(address) == size for address in addresses):
                with self._opened() as netlink:
                    marked = _find(netlink, family, _with_mark(mark))
                    _delete_each(netlink, family, [item for item in marked if _sender(item[_REPLY]) in addresses])

    def delete_flows(self, ports: Collection[int], is_selected: Callable[[Flow], bool]) -> None:
        """Delete the selected UDP flows over IPv4 from or to one of these ports."""
        with self._opened() as netlink:
            flows = ((item, _flow(item, ports)) for item in _find(netlink, socket.AF_INET))
            _delete_each(netlink, socket.AF_INET, [item for item, flow in flows if flow and is_selected(flow)])

    def delete_untranslated(self, is_selected: Callable[[bytes, bytes], bool]) -> None:
        """Delete connections whose addresses are not translated. `is_selected` gets the packed addresses of the
        client and the server."""
        for family in (socket.AF_INET, socket.AF_INET6):
            with self._opened() as netlink:
                found = [
                    item
                    for item in _find(netlink, family)
                    if not _NUMBER.unpack(_value(item[_STATE]))[0] & _TRANSLATED
                    and is_selected(_sender(item[_ORIGINAL]), _sender(item[_REPLY]))
                ]
                _delete_each(netlink, family, found)

    def close(self) -> None:
        if self._netlink is not None:
            self._netlink.close()
            self._netlink = None

    @contextmanager
    def _opened(self) -> Iterator[socket.socket]:
        if self._netlink is None:
            self._netlink = _open()
        try:
            yield self._netlink
        except BaseException:
            self.close()  # the socket can still contain a part of an answer
            raise


def check_table() -> None:
    """Raise OSError if this program cannot read the table."""
    with _open() as netlink:
        for _ in _find(netlink, socket.AF_INET, _with_mark(0xFFFFFFFF)):
            pass


def _open() -> socket.socket:
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETFILTER)


def _find(netlink: socket.socket, family: int, selection: bytes = b"") -> Iterator[_Connection]:
    """Yield the connections that have all attributes in `selection`."""
    _send(netlink, _GET, _REQUEST | _DUMP, family, selection)
    while True:
        answer = memoryview(netlink.recv(1 << 16))
        while answer:
            size, kind, *_ = _HEADER.unpack_from(answer)
            if kind == _ERROR:
                _check(answer)
            if kind in (_ERROR, _DONE):
                return
            yield _attributes(answer[_HEADER.size : size])
            answer = answer[_aligned(size) :]


def _attributes(data: memoryview) -> _Connection:
    found = {}
    while data:
        size, kind = _ATTRIBUTE.unpack_from(data)
        found[kind & _TYPE_MASK] = data[: _aligned(size)]
        data = data[_aligned(size) :]
    return found


def _value(attribute: memoryview) -> memoryview:
    size, _ = _ATTRIBUTE.unpack_from(attribute)
    return attribute[_ATTRIBUTE.size : size]


def _mark(connection: _Connection) -> int:
    """Return the connection's mark. Some kernels leave out the mark 0."""
    number: int = _NUMBER.unpack(_value(connection[_MARK]))[0] if _MARK in connection else 0
    return number


def _sender(direction: memoryview) -> bytes:
    """Return the sender's address in the packets of one direction."""
    addresses = _attributes(_value(_attributes(_value(direction))[_ADDRESSES]))
    return next(bytes(_value(addresses[kind])) for kind in _SENDERS if kind in addresses)


def _flow(connection: _Connection, ports: Collection[int]) -> Flow | None:
    """Return None unless the IPv4 connection is a UDP flow from or to one of the ports."""
    original = _attributes(_value(connection[_ORIGINAL]))
    transport = _attributes(_value(original[_TRANSPORT]))
    if _value(transport[_PROTOCOL])[0] != socket.IPPROTO_UDP:
        return None
    source_port, destination_port = (int.from_bytes(_value(transport[kind])) for kind in _PORTS)
    if source_port not in ports and destination_port not in ports:
        return None
    receiver = bytes(_value(_attributes(_value(original[_ADDRESSES]))[_RECEIVER]))
    addresses = (_sender(connection[_ORIGINAL]), receiver, _sender(connection[_REPLY]))
    source, destination, responder = map(socket.inet_ntoa, addresses)
    return Flow(source, source_port, destination, destination_port, responder)


def _with_mark(mark: int) -> bytes:
    """Return the attributes that select connections by their mark."""
    return b"".join(
        _ATTRIBUTE.pack(_ATTRIBUTE.size + _NUMBER.size, kind) + _NUMBER.pack(value)
        for kind, value in ((_MARK, mark), (_MARK_MASK, 0xFFFFFFFF))
    )


def _delete_each(netlink: socket.socket, family: int, connections: Collection[_Connection]) -> None:
    for connection in connections:
        identity = b"".join(connection[kind] for kind in (_ORIGINAL, _ID, _ZONE) if kind in connection)
        with suppress(FileNotFoundError):  # the connection has ended
            _delete(netlink, family, identity)


def _delete(netlink: socket.socket, family: int, selection: bytes) -> None:
    _send(netlink, _DELETE, _REQUEST | _ACKNOWLEDGE, family, selection)
    _check(netlink.recv(4096))


def _send(netlink: socket.socket, kind: int, flags: int, family: int, attributes: bytes) -> None:
    header = _HEADER.pack(_HEADER.size + len(attributes), kind, flags, 1, 0, family, 0, 0)
    netlink.sendto(header + attributes, (0, 0))


def _check(answer: bytes | memoryview) -> None:
    """Raise OSError if the kernel has refused the request."""
    (error,) = _STATUS.unpack_from(answer, _NETLINK_HEADER_SIZE)
    if error:
        raise OSError(-error, os.strerror(-error))


def _aligned(size: int) -> int:
    return (size + 3) & ~3
