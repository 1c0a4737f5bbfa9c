"""The names and labels of a stack's objects, the same as with `docker stack`."""

import hashlib
from collections.abc import Iterable, Mapping
from difflib import get_close_matches

from core.limits import MAX_SERVICE_NAME
from core.settings.labels import STACK
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.section import Section


def scoped(stack: str, name: str) -> str:
    return f"{stack}_{name}"


def service_name(stack: str, key: str) -> str:
    """Return the cluster's name for the service `key`. Compose allows dots and any length, but the cluster does not."""
    name = scoped(stack, key.replace(".", "-"))
    if len(name) <= MAX_SERVICE_NAME and not name.endswith(("-", "_")):
        return name
    ending = f"-{hashlib.sha256(key.encode()).hexdigest()[:6]}"
    return name[: MAX_SERVICE_NAME - len(ending)] + ending


def labelled(stack: str, labels: Mapping[str, str]) -> dict[str, str]:
    return {**labels, STACK: stack}


def is_external(definition: Section) -> bool:
    """Return whether the object exists outside the stack."""
    return isinstance(definition.table.get("external"), Table) or bool(definition.flag("external"))


def undefined(name: str, section: str, known: Iterable[str]) -> str:
    """Return the error message for `name`, which a service uses but the file does not define."""
    similar = get_close_matches(name, known, 1)
    advice = f"did you mean {similar[0]}?" if similar else f"add it to the section `{section}` of the file"
    return f"undefined {section.removesuffix('s')} {name!r}: {advice}"


def object_name(stack: str, key: str, definition: Section) -> str:
    """Return the name of the network, volume, secret or config that a file calls `key`."""
    external = definition.table.get("external")
    older_form = external.get("name") if isinstance(external, Table) else None
    if name := definition.text("name") or older_form:
        return str(name)
    return key if is_external(definition) else scoped(stack, key)
