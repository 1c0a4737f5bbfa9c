"""Lets mypy check the calls of `omit_zero` and `omit_none` against the shape of the API that they help to build.

Annotations cannot say that a function's keywords are the keys of the TypedDict that its caller expects.
"""

from collections.abc import Callable

from mypy.nodes import ARG_NAMED_OPT
from mypy.plugin import FunctionSigContext, Plugin
from mypy.types import (
    CallableType,
    LiteralType,
    NoneType,
    Type,
    TypedDictType,
    UnionType,
    flatten_nested_unions,
    get_proper_type,
)

_MODULE = "pyswarm.common.json_objects"
_OMITTED = {f"{_MODULE}.omit_none": (), f"{_MODULE}.omit_zero": (0, False, "")}
"""The values besides None that each function leaves out. Every key may have them."""


class OmittedKeys(Plugin):
    def get_function_signature_hook(self, fullname: str) -> Callable[[FunctionSigContext], CallableType] | None:
        return (lambda call: _signature(call, _OMITTED[fullname])) if fullname in _OMITTED else None


def _signature(call: FunctionSigContext, zeros: tuple[int | str, ...]) -> CallableType:
    """Return a signature with the keys of the expected shape. No key of its result counts as present."""
    expected = flatten_nested_unions([call.api.type_context[-1] or NoneType()])
    shape = next((item for item in map(get_proper_type, expected) if isinstance(item, TypedDictType)), None)
    if shape is None:
        return call.default_signature
    omitted: list[Type] = [NoneType()]
    omitted += [LiteralType(zero, call.api.named_generic_type(f"builtins.{type(zero).__name__}", [])) for zero in zeros]
    return call.default_signature.copy_modified(
        arg_names=list(shape.items),
        arg_kinds=[ARG_NAMED_OPT] * len(shape.items),
        arg_types=[UnionType([value, *omitted]) for value in shape.items.values()],
        ret_type=TypedDictType(shape.items, set(), set(), shape.create_anonymous_fallback()),
    )


def plugin(version: str) -> type[Plugin]:
    return OmittedKeys
