"""DNS messages: parses queries and encodes responses (RFC 1035, RFC 6891)."""

import struct
from collections.abc import Sequence
from ipaddress import ip_address
from typing import NamedTuple

HEADER_SIZE = 12
MAX_UDP = 1232
"""In bytes. A response of this size fits into one packet in every network."""
MAX_TCP = 65535
_MIN_UDP = 512
_MAX_NAME = 255
_MAX_LABEL = 63

NO_ERROR, FORMAT_ERROR, SERVER_FAILURE, NO_SUCH_NAME, NOT_IMPLEMENTED, REFUSED = 0, 1, 2, 3, 4, 5
"""Response codes."""
BAD_VERSION = 16
"""For unknown versions of EDNS. The OPT record contains the upper bits of this response code."""

_A, _PTR, _AAAA, _OPT, _ANY = 1, 12, 28, 41, 255
_INTERNET = 1
_TTL = 1
"""In seconds."""

_RESPONSE, _OPCODE, _AUTHORITATIVE, _TRUNCATED, _RECURSION_WANTED = 0x8000, 0x7800, 0x0400, 0x0200, 0x0100
_RECURSION_AVAILABLE = 0x0080

_HEADER = struct.Struct("!HHHHHH")
_QUESTION = struct.Struct("!HH")
_OPT_HEADER = struct.Struct("!BHHBBHH")
"""Root name, type, UDP size, upper bits of the response code, version, flags and length of the options."""
_RECORD = struct.Struct("!HHHIH")
_QUESTION_NAME = 0xC000 | HEADER_SIZE
"""A pointer to the name in the question."""


class Malformed(Exception):
    """`code` is the response code; None if the message must not be answered."""

    def __init__(self, code: int | None) -> None:
        super().__init__(code)
        self.code = code


class Query(NamedTuple):
    name: bytes
    """In lower case, as a sequence of labels."""
    kind: int
    """The type of the wanted records."""
    internet: bool
    end: int
    udp_size: int
    """The largest UDP response that the client accepts, in bytes."""
    extended: bool
    """Whether the query has an OPT record (EDNS)."""
    version: int
    """The version of EDNS."""


class Records(NamedTuple):
    ipv4: bytes
    ipv6: bytes
    pointer: bytes = b""
    """One PTR record, if any."""


_IPV4_SIZE, _IPV6_SIZE = _RECORD.size + 4, _RECORD.size + 16


def parse(message: bytes) -> Query:
    """Raises Malformed."""
    if len(message) < HEADER_SIZE:
        raise Malformed(None)
    _, flags, questions, answers, authorities, additional = _HEADER.unpack_from(message)
    if flags & _RESPONSE:
        raise Malformed(None)
    if flags & _OPCODE:
        raise Malformed(NOT_IMPLEMENTED)
    if questions != 1 or answers or authorities or additional > 1:
        raise Malformed(FORMAT_ERROR)
    end = _end_of_name(message)
    if len(message) < end + _QUESTION.size:
        raise Malformed(FORMAT_ERROR)
    kind, family = _QUESTION.unpack_from(message, end)
    # `lower` does not change the length bytes, because they are smaller than letters.
    name = message[HEADER_SIZE:end].lower()
    end += _QUESTION.size
    size, version = _options(message, end) if additional else (_MIN_UDP, 0)
    if not additional and len(message) != end:
        raise Malformed(FORMAT_ERROR)
    return Query(name, kind, family == _INTERNET, end, size, bool(additional), version)


def _end_of_name(message: bytes) -> int:
    """Raises Malformed if the name is invalid or compressed."""
    position = HEADER_SIZE
    try:
        while length := message[position]:
            if length > _MAX_LABEL:
                raise Malformed(FORMAT_ERROR)
            position += length + 1
    except IndexError:
        raise Malformed(FORMAT_ERROR) from None
    if position - HEADER_SIZE >= _MAX_NAME:
        raise Malformed(FORMAT_ERROR)
    return position + 1


def _options(message: bytes, start: int) -> tuple[int, int]:
    """Return the UDP size and the version of EDNS. Raises Malformed if `message` does not end with an OPT record."""
    if len(message) < start + _OPT_HEADER.size:
        raise Malformed(FORMAT_ERROR)
    root, kind, size, _, version, _, length = _OPT_HEADER.unpack_from(message, start)
    if root or kind != _OPT or len(message) != start + _OPT_HEADER.size + length:
        raise Malformed(FORMAT_ERROR)
    return min(MAX_UDP, max(_MIN_UDP, int(size))), int(version)


def encoded_name(name: str) -> bytes | None:
    """Return `name` in the format of `Query.name`, or None if no query can contain it."""
    return _labels(name.lower())


def _labels(name: str) -> bytes | None:
    labels = name.removesuffix(".").encode().split(b".")
    if not all(0 < len(label) <= _MAX_LABEL for label in labels):
        return None
    encoded = b"".join(bytes([len(label)]) + label for label in labels) + b"\0"
    return encoded if len(encoded) <= _MAX_NAME else None


def encoded_records(values: Sequence[str]) -> Records:
    """Encode a value of `DNSZone.records`. A name that is not valid in DNS gives no record."""
    if values and values[0].endswith("."):
        name = _labels(values[0])
        return Records(b"", b"", _RECORD.pack(_QUESTION_NAME, _PTR, _INTERNET, _TTL, len(name)) + name if name else b"")
    packed = [ip_address(address).packed for address in values]
    return Records(
        b"".join(_RECORD.pack(_QUESTION_NAME, _A, _INTERNET, _TTL, 4) + item for item in packed if len(item) == 4),
        b"".join(_RECORD.pack(_QUESTION_NAME, _AAAA, _INTERNET, _TTL, 16) + item for item in packed if len(item) == 16),
    )


def encode_response(message: bytes, query: Query, records: Records, limit: int, start: float) -> bytes:
    """Return a response with as many records as fit into `limit` bytes.

    The response begins with the record at the position `start`: 0 is the beginning of the list, and 0.5 is its middle.
    The records before this position follow at the end.
    """
    flags = _RESPONSE | _AUTHORITATIVE | _RECURSION_AVAILABLE | (message[2] << 8 & _RECURSION_WANTED)
    found, size = b"", _IPV4_SIZE
    if query.kind in (_A, _ANY):
        found = records.ipv4
    elif query.kind == _AAAA:
        found, size = records.ipv6, _IPV6_SIZE
    elif query.kind == _PTR and records.pointer:
        found, size = records.pointer, len(records.pointer)
    count = len(found) // size
    if count > 1:
        first = int(start * count) * size
        found = found[first:] + found[:first]
        fitting = (limit - query.end - _OPT_HEADER.size) // size
        if count > fitting:
            count = fitting
            found = found[: count * size]
            flags |= _TRUNCATED
    head = _HEADER.pack(message[0] << 8 | message[1], flags, 1, count, 0, query.extended)
    return head + message[HEADER_SIZE : query.end] + found + (_opt() if query.extended else b"")


def error(message: bytes, code: int, query: Query | None = None) -> bytes:
    """Return a response without records. It contains the question if `query` is not None."""
    flags = _RESPONSE | _RECURSION_AVAILABLE | ((message[2] << 8) & (_OPCODE | _RECURSION_WANTED)) | (code & 15)
    extended = query is not None and query.extended
    question = message[HEADER_SIZE : query.end] if query is not None else b""
    head = _HEADER.pack(message[0] << 8 | message[1], flags, query is not None, 0, 0, extended)
    return head + question + (_opt(code >> 4) if extended else b"")


def _opt(upper_code: int = 0) -> bytes:
    return _OPT_HEADER.pack(0, _OPT, MAX_UDP, upper_code, 0, 0, 0)


def is_response_to(reply: bytes, message: bytes, query: Query) -> bool:
    """Return whether another server's `reply` belongs to the query `message`."""
    if len(reply) < HEADER_SIZE or reply[:2] != message[:2] or not reply[2] & _RESPONSE >> 8:
        return False
    question = slice(HEADER_SIZE, query.end)
    return reply[question].lower() == message[question].lower() or reply[4:6] == b"\0\0"


def response_code(reply: bytes) -> int:
    return reply[3] & 15
