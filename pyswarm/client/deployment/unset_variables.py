"""Refuses a deployment in which an unset variable would empty a deployed value, or a part of one."""

import re
from collections.abc import Iterator, Mapping

from pyswarm.client.compose.document import Items, Place, StackError, Table
from pyswarm.client.compose.interpolation import Use
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.common import api
from pyswarm.common.spec_changes import changes

_CONTAINER = "TaskTemplate.ContainerSpec"
_FIELDS = {
    "environment": f"{_CONTAINER}.Env.{{entry}}",
    "labels": f"{_CONTAINER}.Labels.{{entry}}",
    "deploy.labels": "Labels.{entry}",
    "command": f"{_CONTAINER}.Args",
    "entrypoint": f"{_CONTAINER}.Command",
    "healthcheck.test": f"{_CONTAINER}.Healthcheck.Test",
    "hostname": f"{_CONTAINER}.Hostname",
    "user": f"{_CONTAINER}.User",
    "working_dir": f"{_CONTAINER}.Dir",
    "volumes": f"{_CONTAINER}.Mounts",
    "ports": "EndpointSpec.Ports",
}
"""The fields of a spec, by the keys of a service in the files."""
_PATH = re.compile(rf"services\.[^.]+\.(?P<key>{'|'.join(map(re.escape, _FIELDS))})(?:\.(?P<entry>.+)|\[.+)?")


def check_unset_variables(desired: DesiredStack, existing: Mapping[str, api.Service]) -> None:
    """Raise StackError if a value with an unset variable would replace another one. `existing` is by name."""
    keys = {service_name(desired.name, key): key for key in desired.source.services}
    for spec in desired.services:
        name = spec["Name"]
        uses = _unset_in(desired.source, keys[name])
        if not uses or name not in existing:
            continue
        replaced = {change.field for change in changes(existing[name]["Spec"], spec, {}) if change.before}
        for use in uses:
            if _field_of(use) in replaced:
                raise StackError(
                    use.place,
                    use.path,
                    f"the variable {use.name} is not set, so {name} would lose a deployed value: set it, or write "
                    f"`${{{use.name}:-}}` if it may be empty",
                )


def _unset_in(stack: Stack, key: str) -> list[Use]:
    """Return the service's uses of unset variables. Places find them, because `extends` changes their paths."""
    service = stack.services[key]
    places = set(_places(service))
    uses = [use for use in stack.unset if use.place in places]
    environment: Table = service.get("environment") or Table(service.place)
    for name in (name for name, value in environment.items() if value is None):
        uses.append(Use(environment.place_of(name), f"services.{key}.environment.{name}", name, ""))
    return uses


def _places(value: object) -> Iterator[Place]:
    if isinstance(value, Table):
        yield from value.places.values()
        yield from (place for item in value.values() for place in _places(item))
    elif isinstance(value, Items):
        yield from value.places
        yield from (place for item in value for place in _places(item))


def _field_of(use: Use) -> str | None:
    found = _PATH.fullmatch(use.path)
    if found is None:
        return None
    entry = found["entry"] or use.value.partition("=")[0]  # the item of a list is NAME=VALUE
    return _FIELDS[found["key"]].format(entry=entry)
