"""An optional field keeps the difference between None and its zero value."""

from dataclasses import is_dataclass
from typing import get_type_hints

import core.model
from core.codec import dump, load
from proto import model_pb2

ZEROS = {bool | None: False, int | None: 0, str | None: ""}


def optional_fields():
    for name in dir(core.model):
        kind = getattr(core.model, name)
        if is_dataclass(kind) and hasattr(model_pb2, name):
            yield from ((kind, field, ZEROS[hint]) for field, hint in get_type_hints(kind).items() if hint in ZEROS)


def test_none_and_zero_survive_encoding() -> None:
    found = list(optional_fields())
    assert len(found) > 10
    for kind, field, zero in found:
        for value in (None, zero):
            assert getattr(load(kind, dump(kind(**{field: value}))), field) == value, f"{kind.__name__}.{field}"
