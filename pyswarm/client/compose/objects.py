"""Converts the secrets and configs of a stack to the bodies of API calls."""

import base64
from pathlib import Path

from core.errors import InvalidArgument
from core.limits import MAX_DATA
from core.settings.route_responses import parse_page
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, labelled, object_name
from pyswarm.client.compose.routes import pages_of_routes, secrets_of_routes
from pyswarm.client.compose.section import Section
from pyswarm.common import api


def file_bodies(stack: Stack, name: str, kind: str) -> list[api.SecretSpec]:
    """Return the bodies for the stack's own secrets or configs (`kind`), with their data.

    Secrets that only builds use stay out of the cluster. The data comes from a file, from the compose file
    itself or from a variable. Raises StackError.
    """
    bodies = []
    services = [Section(table, "") for table in stack.services.values()]
    only_for_builds = _sources([service.section("build") for service in services], kind) - _sources(services, kind)
    only_for_builds.difference_update(*map(secrets_of_routes, stack.services.values()))
    for key, table in getattr(stack, kind).items():
        definition = Section(table, f"{kind}.{key}")
        if is_external(definition) or key in only_for_builds:
            continue
        limit = MAX_DATA[kind.removesuffix("s")]
        data = _data(definition, stack, limit)
        if len(data) >= limit:
            definition.fail("", f"the data is too long: it must have less than {limit} bytes")
        if kind == "configs" and any(key in pages_of_routes(service) for service in stack.services.values()):
            _check_page(definition, key, data)
        if not data:
            definition.fail("", "the data has 0 bytes: it needs at least 1")
        body: api.SecretSpec = {
            "Name": object_name(name, key, definition),
            "Labels": labelled(name, definition.mapping("labels")),
            "Data": base64.b64encode(data).decode(),
        }
        if definition.text("template_driver"):
            body["Templating"] = {"Name": definition.text("template_driver")}
        if definition.text("driver"):
            definition.fail("driver", "pyswarm has no drivers for secrets: use `file`")
        bodies.append(body)
    return bodies


def _check_page(definition: Section, key: str, data: bytes) -> None:
    try:
        parse_page(data, key)
    except InvalidArgument as error:
        definition.fail("", error.message)


def _sources(users: list[Section], kind: str) -> set[str]:
    return {reference.text("source") for user in users for reference in user.sections(kind)}


def _data(definition: Section, stack: Stack, limit: int) -> bytes:
    if "content" in definition:
        return definition.text("content").encode()
    if variable := definition.text("environment"):
        environment = stack.variables_at(definition.table.place_of("environment"))
        if variable not in environment:
            definition.fail("environment", f"the variable {variable} is not set")
        return environment[variable].encode()
    if not definition.text("file"):
        definition.fail("", "the data is missing: add `file:`, or `external: true` if the cluster has it already")
    try:
        with Path(definition.text("file")).open("rb") as file:
            return file.read(limit)
    except OSError as error:
        definition.fail("file", f"cannot read {definition.text('file')}: {error.strerror or error}")
