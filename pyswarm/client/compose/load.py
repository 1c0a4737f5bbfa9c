"""Loads a stack from its compose files."""

import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from core.words import shortened
from pyswarm.client.compose.document import KeyWarning, Place, Table
from pyswarm.client.compose.environment import Resolver
from pyswarm.client.compose.hidden_values import hiding
from pyswarm.client.compose.interpolation import Use
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.project import PROFILES, Project, Source, find_project
from pyswarm.client.compose.reader import SECTIONS, Reader, shown
from pyswarm.client.compose.routes import pages_of_routes, secrets_of_routes
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.sidecars import Attached, find_sidecars
from pyswarm.client.compose.start_order import add_linked_services, in_start_order, settle_dependencies
from pyswarm.client.compose.templates import escape_foreign_templates
from pyswarm.common import api

__all__ = ["SECTIONS", "Stack", "load", "project_name"]


@dataclass
class Stack:
    """The merged compose files. All values are in their long forms, and paths are absolute."""

    folder: Path
    """The project directory."""
    name: str
    """Empty if no file has the key `name`."""
    services: dict[str, Table]
    networks: dict[str, Table]
    volumes: dict[str, Table]
    secrets: dict[str, Table]
    configs: dict[str, Table]
    extensions: dict[str, Any]
    """The keys that begin with `x-`."""
    variables: Mapping[str, str]
    """The environment and the file `.env`, or the stored variables."""
    sources: Mapping[str, Source]
    """How each file was read, by the name in a `Place`."""
    warnings: list[str]
    inputs: api.ReleaseInputs
    deployed_as: str = ""
    """The stack's name in the cluster, if it is known."""
    stored: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The stack's stored variables."""
    hidden: Sequence[Use] = field(default=(), repr=False)
    """The values that no error may show. See `hiding`."""
    unset: Sequence[Use] = field(default=(), repr=False)
    """The uses of variables that are empty or not set, and have no default."""
    empty_entries: Sequence[Use] = field(default=(), repr=False)
    """The services' variables that are empty, unless `environment` gives them a text."""

    @cached_property
    def sidecars(self) -> Mapping[str, Attached]:
        """The services that are sidecars. Raises StackError."""
        return find_sidecars(self.services, self.deployed_as)

    def variables_at(self, place: Place) -> Mapping[str, str]:
        """Return the variables of the file with `place`. An included file has its own `.env`."""
        return self.sources[place.file].variables


def load(
    paths: Sequence[str],
    environment: Mapping[str, str],
    standard_input: str = "",
    profiles: Iterable[str] = (),
    interpolate: bool = True,
    *,
    name: str = "",
    directory: str = "",
    env_files: Sequence[str] = (),
    wanted: Collection[str] = (),
    stored: Mapping[str, str] | None = None,
    shows_values: bool = False,
) -> Stack:
    """Read and merge the compose files `paths`. The path `-` stands for the text `standard_input`.

    `name` is the stack's name, if known. See `find_project` for `directory`, `env_files`, `stored` and empty `paths`.
    Services whose names in the cluster are in `wanted` activate their profiles. Raises StackError and InvalidArgument,
    which have stored values only with `shows_values`.
    """
    warnings: list[str] = []
    project = find_project(paths, environment, directory, env_files, warnings, stored)
    reader = Reader(standard_input, interpolate, name, warnings, project.stored)
    chosen = _profiles(profiles, environment, project.variables)
    hidden = () if project.stored is None or shows_values else project.stored.uses
    with hiding(hidden):
        content = reader.read(project)
    defined = content.get("services", {})
    described = [service_name(name, key) for key, item in defined.items() if _is_chosen(item, chosen)]
    inputs = _inputs_of(project, chosen, described)
    chosen.update(*(item.get("profiles") or () for key, item in defined.items() if service_name(name, key) in wanted))
    resolver = Resolver(
        reader.sources, list(map(shown, project.paths)), environment, escape=not interpolate, stored=project.stored
    )
    stack = Stack(
        folder=project.folder,
        name=content.get("name", ""),
        # Services share the values that they get by `extends`, so each needs a copy before it is completed.
        services={key: deepcopy(item.without("profiles")) for key, item in defined.items() if _is_chosen(item, chosen)},
        extensions={key: value for key, value in content.items() if key.startswith("x-")},
        variables=project.variables,
        sources=reader.sources,
        warnings=[],
        inputs=inputs,
        deployed_as=name,
        stored=stored or {},
        hidden=hidden,
        unset=reader.empty,
        empty_entries=resolver.empty,
        **{section: dict(content.get(section, {})) for section in SECTIONS},
    )
    with hiding(hidden):
        _settle(stack, resolver, defined, warnings)
    warnings += _unset_variables(reader.missing, is_stored=bool(stored))
    stack.warnings = list(dict.fromkeys(warnings))
    return stack


def _settle(stack: Stack, resolver: Resolver, defined: Table, warnings: list[str]) -> None:
    """Complete and order the services of the merged files. `defined` also has those of other profiles."""
    if resolver.stored is not None:
        definitions = [*stack.secrets.values(), *stack.configs.values()]
        warnings += resolver.stored.check_stack(stack.services.values(), definitions)
    for key, service in stack.services.items():
        resolver.resolve(Section(service, f"services.{key}"))
        _complete(Section(service, f"services.{key}"), stack, resolver)
    like_docker = [file for file, source in stack.sources.items() if source.readings.like_docker]
    warnings += settle_dependencies(stack.services, defined, like_docker)
    add_linked_services(stack.services, like_docker)
    stack.services = in_start_order(stack.services)
    warnings += _remove_unused_without_data(stack)


def project_name(paths: Sequence[str], environment: Mapping[str, str], directory: str, env_files: Sequence[str]) -> str:
    """Return the variable COMPOSE_PROJECT_NAME, or else the files' key `name`, or else the name of the folder."""
    return Reader("", True, "", []).project_name(find_project(paths, environment, directory, env_files, []))


def _inputs_of(project: Project, profiles: set[str], services: list[str]) -> api.ReleaseInputs:
    def portable(path: str) -> str:
        """Return a name that is the same in each clone. That of a file outside matches no file of the project."""
        if path == "-":
            return path
        full = Path(os.path.realpath(os.path.dirname(path)), os.path.basename(path))
        name = full.relative_to(project.folder) if full.is_relative_to(project.folder) else Path("...", full.name)
        return os.fsencode(name).decode(errors="replace")

    return api.ReleaseInputs(
        Files=list(map(portable, project.paths)),
        Profiles=sorted(filter(None, profiles)),
        EnvFiles=list(map(portable, project.env_files)),
        StoredVariables=project.stored is not None,
        NamedFiles=project.has_named_files,
        Services=services,
    )


def _unset_variables(uses: Sequence[Use], is_stored: bool) -> Iterator[str]:
    """Yield one warning for each file that uses variables without a value."""
    places: dict[str, Place] = {}
    for use in uses:
        places.setdefault(use.name, use.place)
    for file in dict.fromkeys(place.file for place in places.values()):
        first, *others = sorted((name for name in places if places[name].file == file), key=places.__getitem__)
        more = shortened(", ".join(f"{name} (line {places[name].line})" for name in others), 200)
        advice = f"run `pyswarm env set {first}`, or write" if is_stored else f"write `{first}=VALUE` in .env, or"
        yield (
            f"{places[first]}: the variable {first} is not set, so it is empty{more and f'; so are {more}'}: "
            f"{advice} `${{{first}:-}}` if it may be empty"
        )


def _profiles(given: Iterable[str], environment: Mapping[str, str], variables: Mapping[str, str]) -> set[str]:
    """Return the chosen profiles. The flags replace those in `.env`, and add to those in the environment."""
    chosen = set(given)
    listed = (environment if chosen else variables).get(PROFILES, "")
    return chosen | {profile.strip() for profile in listed.split(",")}


def _is_chosen(service: Table, profiles: set[str]) -> bool:
    own = service.get("profiles")
    return not own or bool(profiles.intersection(own)) or "*" in profiles


def _complete(service: Section, stack: Stack, resolver: Resolver) -> None:
    """Settle what a later file could still have changed."""
    table = service.table
    for key in ("command", "entrypoint"):
        if key in table and table[key] is None:
            del table[key]
    if service.section("healthcheck").flag("disable"):
        table["healthcheck"].pop("test", None)
    escape_foreign_templates(service.section("environment").table, resolver.stored)
    if "build" not in service:
        return
    build, arguments = table["build"], service.section("build").section("args").table
    if not build.get("dockerfile") and "dockerfile_inline" not in build:
        build.put("dockerfile", "Dockerfile")
    for name in [name for name, value in arguments.items() if value is None]:
        arguments[name] = stack.variables_at(arguments.places[name]).get(name)
        if not arguments[name]:
            resolver.empty.append(Use(arguments.places[name], f"{service.path}.build.args.{name}", name, ""))
        if arguments[name] is None:
            del arguments[name]


def _remove_unused_without_data(stack: Stack) -> Iterator[str]:
    """Remove the secrets and configs that lack their data and that no service uses, as in another profile."""
    users = [user for service in stack.services.values() for user in (service, service.get("build", {}))]
    for section in ("secrets", "configs") if users else ():
        used = {reference.get("source") for user in users for reference in user.get(section, ())}
        of_routes = secrets_of_routes if section == "secrets" else pages_of_routes
        used.update(*map(of_routes, stack.services.values()))
        definitions: dict[str, Table] = getattr(stack, section)
        for name in [name for name in definitions if name not in used]:
            item = definitions[name]
            variables = stack.variables_at(item.place_of("environment"))
            if ("file" in item and not os.path.exists(item["file"])) or (
                "environment" in item and item["environment"] not in variables
            ):
                del definitions[name]
                yield KeyWarning(
                    item.place, f"{section}.{name}", "ignored, because its data is missing and no service uses it"
                )
