"""Refuses a deployment in which an unset or empty variable would empty a deployed value, or a part of one."""

import re
from collections.abc import Collection, Iterator, Mapping

from core.settings.labels import IMAGE
from pyswarm.client.compose.builds import built_name
from pyswarm.client.compose.document import Items, Place, StackError, Table
from pyswarm.client.compose.interpolation import Use
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import object_name, service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.connection import Client
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.side_effects import compare
from pyswarm.common import api
from pyswarm.common.spec_changes import changes, versions

_CONTAINER = "TaskTemplate.ContainerSpec"
_FIELDS = {
    "image": f"Labels.{IMAGE}",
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
_ARGUMENT = re.compile(r"services\.[^.]+\.build\.args(?:\.(?P<entry>.+)|\[.+)")


def check_unset_variables(client: Client, desired: DesiredStack, existing: Mapping[str, api.Service]) -> None:
    """Raise StackError if a value with an empty variable would replace another one. `existing` is by name."""
    stack = desired.source
    keys = {service_name(desired.name, key): key for key in stack.services}
    for spec in desired.services:
        name = spec["Name"]
        uses = list(_empty_in(stack, keys[name]))
        if not uses or name not in existing:
            continue
        replaced = {change.field for change in changes(existing[name]["Spec"], spec, {}) if change.before}
        if (existing[name]["Spec"].get("Labels") or {}).get(IMAGE) == built_name(desired.name, keys[name]):
            replaced.discard(_FIELDS["image"])  # a build does not have the name in the files
        for use, way_out in uses:
            if _field_of(use) in replaced:
                raise _refusal(use, name, way_out)
    _check_contents(client, desired, existing)


def check_arguments(stack: Stack, key: str, name: str, deployed: Collection[str]) -> set[str]:
    """Return the build arguments of the service `key` that have an empty variable.

    Raise StackError if one of them is in `deployed`: the arguments with whole values in the image that `name` runs.
    """
    emptied = set()
    for use, way_out in _empty_in(stack, key):
        if found := _ARGUMENT.fullmatch(use.path):
            argument = _entry_of(found, use)
            if argument in deployed:
                raise _refusal(use, name, way_out)
            emptied.add(argument)
    return emptied


def _check_contents(client: Client, desired: DesiredStack, existing: Mapping[str, api.Service]) -> None:
    """Check the configs whose text is in the files."""
    used = {item for service in existing.values() for item in versions(service["Spec"]).items()}
    deployed_names = {name for (noun, name), _ in used if noun == "config"}
    bodies = {body["Name"]: body for body in desired.files["config"] if body["Name"] in deployed_names}
    for key, definition in desired.source.configs.items():
        name = object_name(desired.name, key, Section(definition, f"configs.{key}"))
        use = next((use for use in desired.source.unset if use.path == f"configs.{key}.content"), None)
        if use is None or name not in bodies:
            continue
        version = compare(client, "config", bodies[name])["ID"]
        if (("config", name), version) not in used:
            raise _refusal(use, name, _with_default(use))


def _refusal(use: Use, loser: str, way_out: str) -> StackError:
    return StackError(
        use.place,
        use.path,
        f"the variable {use.name} is empty or not set, so {loser} would lose a deployed value: set it, or write "
        f"{way_out} if it may be empty",
    )


def _with_default(use: Use) -> str:
    return f"`${{{use.name}:-}}`"


def _empty_in(stack: Stack, key: str) -> Iterator[tuple[Use, str]]:
    """Yield the service's uses of empty variables, each with the text that would allow it."""
    places = set(_places(stack.services[key]))  # `extends` changes the paths, but not the places
    for use in stack.unset:
        if use.place in places:
            yield use, _with_default(use)
    for use in stack.empty_entries:
        if use.path == f"services.{key}.environment.{use.name}":
            yield use, f'`{use.name}: ""` under `environment`'
        elif use.path == f"services.{key}.build.args.{use.name}":
            yield use, f'`{use.name}: ""` under `args`'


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
    return _FIELDS[found["key"]].format(entry=_entry_of(found, use))


def _entry_of(found: re.Match[str], use: Use) -> str:
    return found["entry"] or use.value.partition("=")[0]  # the item of a list is NAME=VALUE
