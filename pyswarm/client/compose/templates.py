"""Keeps text such as `{{ .Title }}` in a variable from being expanded as a template, which only Swarm would do."""

import re
from collections.abc import Sequence

from core.gotemplate import Budget, BudgetSpent, Template, TemplateError
from core.settings.task_template import FUNCTIONS
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.stored import StoredVariables

_OPENING = "{{"
_ESCAPED = '{{"{{"}}'
_FIELD = re.compile(r"\{\{[^{}]*?\.(Service|Node|Task)\b")


def escape_foreign_templates(environment: Table, stored: StoredVariables | None) -> None:
    """Escape the stored values, and each other value that the cluster would refuse as a template.

    A value that names the service, node or task is meant for the cluster, so a mistake in it remains an error.
    """
    for name, value in environment.items():
        if value and _OPENING in value:
            plain = stored.values_in(name, value, environment.place_of(name)) if stored else []
            environment[name] = _escaped(value, [text for text in plain if _OPENING in text])


def _escaped(value: str, plain: Sequence[str]) -> str:
    """Return the value as a template in which the parts `plain` stay as they are."""
    pattern = "|".join(map(re.escape, sorted(plain, key=len, reverse=True)))
    own = re.sub(pattern, "", value)
    if _OPENING not in own or not _is_for_cluster(own):
        return _as_text(value)
    return re.sub(pattern, lambda part: _as_text(part[0]), value)


def _as_text(text: str) -> str:
    return text.replace(_OPENING, _ESCAPED)


def _is_for_cluster(text: str) -> bool:
    if _FIELD.search(text):
        return True
    try:
        Template(text, FUNCTIONS).render({}, budget=Budget())
    except TemplateError, BudgetSpent, RecursionError:
        return False
    return True
