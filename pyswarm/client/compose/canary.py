"""Converts the key `x-canary` of a service to labels."""

from core.errors import InvalidArgument
from core.settings.canary import PREFIX, canary_of, parse_setting
from pyswarm.client.compose.document import Table, text_of
from pyswarm.client.compose.section import Section

KEY = "x-canary"


def canary_labels(service: Section) -> dict[str, str]:
    """Return the labels for the service's canary settings, if any. Raises StackError."""
    if service.table.get(KEY) is None:
        return {}
    if not isinstance(service.table[KEY], Table) or not service.table[KEY]:
        service.fail(KEY, "write it like {steps: [10, 50], interval: 2m, max_errors: 1%}")
    settings = service.section(KEY)
    labels = {PREFIX + key: _value(settings, key) for key in settings.table if not key.startswith("x-")}
    try:
        canary_of({**service.section("deploy").mapping("labels"), **labels})
    except InvalidArgument as error:
        service.fail(KEY, error.message)
    return labels


def _value(settings: Section, key: str) -> str:
    value = settings.table[key]
    text = ",".join(map(text_of, value)) if key == "steps" and isinstance(value, list) else text_of(value)
    try:
        parse_setting(key, text)
    except InvalidArgument as error:
        settings.fail(key, error.message)
    return text
