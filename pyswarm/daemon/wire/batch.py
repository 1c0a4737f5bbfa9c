"""The JSON of a batch of reads."""

import json
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from core.errors import InvalidArgument, ResourceExhausted
from core.units import format_size
from pyswarm.common.batch import MOST_READS, REGISTRY_AUTH, SPEC_KEY
from pyswarm.daemon.wire.fields import Fields

MOST_BYTES = 64 << 20
"""The limit for all bodies of a batch with their specs, and for all of its responses."""
_REFERENCE = re.compile(rb'\{"%b":(\d{1,9})\}' % re.escape(SPEC_KEY).encode())
"""It cannot match within a string, whose quotes are escaped."""
_TARGET = re.compile(r"/[!-~]*")


class BatchedRead(NamedTuple):
    method: str
    target: str
    headers: Mapping[str, str]
    pieces: Sequence[bytes]
    """The parts of the body. Reads share those that are specs."""


def read_batch(fields: Fields) -> tuple[list[BatchedRead], bool]:
    """Return the reads, and whether the first one guards the others. Raises InvalidArgument and ResourceExhausted."""
    specs = [_encoded(spec) for spec in fields.items("Specs")]
    items = fields.children("Reads")
    is_guarded = fields.flag("Guarded")
    fields.refuse_others()
    if not 0 < len(items) <= MOST_READS:
        raise InvalidArgument(f"a batch needs from 1 to {MOST_READS} Reads")
    reads = [_read(item, specs) for item in items]
    if sum(len(piece) for read in reads for piece in read.pieces) > MOST_BYTES:
        raise ResourceExhausted(f"the bodies of a batch can have {format_size(MOST_BYTES)} with their specs: split it")
    return reads, is_guarded


def _read(fields: Fields, specs: Sequence[bytes]) -> BatchedRead:
    target = fields.text("Path")
    login = fields.text("RegistryAuth")
    body = fields.value("Body")
    fields.refuse_others()
    if not _TARGET.fullmatch(target):
        raise InvalidArgument(f"{fields.name('Path')} must begin with /, and be percent-encoded")
    if not (login.isascii() and login.isprintable()):
        raise InvalidArgument(f"{fields.name('RegistryAuth')} must be base64")
    headers = {REGISTRY_AUTH: login} if login else {}
    if body is None:
        return BatchedRead("GET", target, headers, ())
    return BatchedRead("POST", target, headers, _pieces(_encoded(body), specs))


def _pieces(body: bytes, specs: Sequence[bytes]) -> list[bytes]:
    """Return the parts of the body, with the specs in place of the references."""
    pieces = _REFERENCE.split(body)
    for position in range(1, len(pieces), 2):
        number = int(pieces[position])
        if number >= len(specs):
            raise InvalidArgument(f"a read refers to the spec {number}, which is not in Specs")
        pieces[position] = specs[number]
    return pieces


def _encoded(value: object) -> bytes:
    """Return compact JSON. Invalid Unicode is kept, so that the read's own handler refuses it."""
    return json.dumps(value, separators=(",", ":")).encode()
