"""The page of the findings' codes and the services' phases, from the docstrings of their enumerations."""

import ast
import inspect
from collections.abc import Iterator
from enum import Enum
from itertools import pairwise

from manager.diagnosis.status import Phase
from manager.finding import Code, Severity, SubjectKind
from scripts.reference.markdown import code, escaped, table

_INTRO = """# Findings

`pyswarm explain`, the commands that wait and the dashboard show the same [findings](monitoring.md#findings):

    pyswarm explain --filter code=certificate --format json

The JSON is that of [`GET /pyswarm/findings`](api.md). Scripts should use `Code`, `Severity` and `Subject`, whose values
never change. A later version may add codes, and reword any `Message` or `Remedy`."""


def blocks() -> Iterator[str]:
    yield _INTRO
    yield f"A subject's `Type` is one of {code(*SubjectKind)}. Only the explanation of a task has the type `task`."
    yield "## Severities"
    yield table(("severity", "meaning"), ((code(item.name.lower()), text) for item, text in _members(Severity)))
    yield "## Codes"
    yield table(("code", "meaning"), sorted((code(item.value), text) for item, text in _members(Code)))
    yield "## Phases"
    yield "`GET /pyswarm/status` has the `Phase` of each service."
    yield table(("phase", "meaning"), ((code(item.value), text) for item, text in _members(Phase)))


def _members(enumeration: type[Enum]) -> Iterator[tuple[Enum, str]]:
    """Yield each member with its docstring. Raises KeyError for a member without one."""
    (definition,) = ast.parse(inspect.getsource(enumeration)).body
    assert isinstance(definition, ast.ClassDef)
    texts = {
        ast.unparse(first.targets[0]): ast.literal_eval(second.value)
        for first, second in pairwise(definition.body)
        if isinstance(first, ast.Assign) and isinstance(second, ast.Expr)
    }
    return ((member, escaped(texts[member.name])) for member in enumeration)
