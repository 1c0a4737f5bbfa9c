"""Keeps text such as `{{ .Title }}` in a variable from being expanded as a template, which only Swarm would do."""

import re

from core.gotemplate import Budget, BudgetSpent, Template, TemplateError
from core.settings.task_template import FUNCTIONS
from pyswarm.client.compose.document import Table

_OPENING = "{{"
_ESCAPED = '{{"{{"}}'
_FIELD = re.compile(r"\{\{[^{}]*?\.(Service|Node|Task)\b")


def escape_foreign_templates(environment: Table) -> None:
    """Escape each value that the cluster would refuse as a template.

    A value that names the service, node or task is meant for the cluster, so a mistake in it remains an error.
    """
    for name, value in environment.items():
        if value and _OPENING in value and not _is_for_cluster(value):
            environment[name] = value.replace(_OPENING, _ESCAPED)


def _is_for_cluster(text: str) -> bool:
    if _FIELD.search(text):
        return True
    try:
        Template(text, FUNCTIONS).render({}, budget=Budget())
    except (TemplateError, BudgetSpent, RecursionError):
        return False
    return True
