"""`team create`, `update`, `ls`, `inspect` and `rm`."""

from collections.abc import Iterator, Mapping
from copy import deepcopy
from itertools import chain
from typing import Literal, NamedTuple, cast

import click

from core.settings.teams import RESOURCES, ROOT_EXCEPTIONS
from core.units import format_size
from pyswarm.cli.output.printing import Listing, inspect_each, print_listing, print_text, print_warnings, remove_each
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing import options
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.texts.teams import amount_of, limits_text
from pyswarm.common import api

TEAMS = ApiPath[list[api.Team]]("/pyswarm/teams")
_Given = tuple[list[str], ...] | int | None
"""The value of a flag."""


class _ListFlag(NamedTuple):
    name: str
    key: Literal["Stacks", "Domains", "Ports", "Constraints", "Allow"]
    help: str


class _NumberFlag(NamedTuple):
    name: str
    section: Literal["Quota", "Limits"]
    key: str
    type: options.Parsed[int]
    help: str


class _Range(NamedTuple):
    lowest: int
    highest: int

    def clamp(self, value: int) -> int:
        return min(max(value, self.lowest), self.highest)


_LISTS = (
    _ListFlag("stacks", "Stacks", "Its stacks, like shop,shop-pr-* (default: the team's name)"),
    _ListFlag("domains", "Domains", "Host names for its routes, like shop.example.com,*.shop.example.com"),
    _ListFlag("ports", "Ports", "Ports that it may publish, like 8000-8099"),
    _ListFlag("constraint", "Constraints", "Constraint for its tasks and volumes, like node.role==worker"),
    _ListFlag("allow", "Allow", "Exception from the policy, like backup:offsite or network:proxy"),
)
_NUMBERS = (
    _NumberFlag("max-tasks", "Quota", "Tasks", options.COUNT, "Quota of tasks"),
    _NumberFlag("max-cpus", "Quota", "NanoCPUs", options.CPUS, "Quota for the CPU limits of all tasks"),
    _NumberFlag("max-memory", "Quota", "MemoryBytes", options.SIZE, "Quota for the memory limits of all tasks"),
    _NumberFlag("max-images", "Quota", "ImageBytes", options.SIZE, "Quota for the size of its stored images"),
    _NumberFlag("max-objects", "Quota", "Objects", options.COUNT, "Quota of services, networks, secrets and configs"),
    _NumberFlag(
        "default-cpus", "Limits", "NanoCPUs", options.CPUS, "CPU limit of tasks without one (with a quota: up to 1)"
    ),
    _NumberFlag(
        "default-memory", "Limits", "MemoryBytes", options.SIZE, "The same for memory (with a quota: up to 512M)"
    ),
    _NumberFlag("default-pids", "Limits", "Pids", options.COUNT, "The same for the number of processes"),
    _NumberFlag("default-log-size", "Limits", "LogBytes", options.SIZE, "The same for the size of logs"),
)
_DEFAULT_LIMITS = {"NanoCPUs": _Range(10**7, 10**9), "MemoryBytes": _Range(6 << 20, 512 << 20)}
"""The range of the default limit that comes with a quota."""
_TASKS_PER_QUOTA = 16
"""Within that range, the quota suffices for this many tasks."""
_LISTING = Listing(
    {"Name": "NAME", "Stacks": "STACKS", **{item.key: item.noun.upper() for item in RESOURCES}, "Volumes": "VOLUMES"},
    raw={"name": "Name", "stacks": "Stacks"},
    quiet="{{.Name}}",
)

team = Group(
    "team",
    {
        "create": (__name__, "create", "Create a team, which owns stacks by their names"),
        "inspect": (__name__, "inspect", "Show the settings, usage and objects of one or more teams"),
        "ls": (__name__, "list_teams", "List the teams, with their usage and quota"),
        "rm": (__name__, "remove", "Remove one or more teams"),
        "update": (__name__, "update", "Change a team's settings"),
    },
    help="Manage teams. A policy and a quota bind a team's stacks, whoever deploys them.",
)
_complete = complete_names(TEAMS, lambda item: [item["Spec"]["Name"]])
_names_argument = click.argument("names", metavar="TEAM [TEAM...]", nargs=-1, required=True, shell_complete=_complete)


def _add_flags(target: click.Command, is_update: bool) -> None:
    for flag in _LISTS:
        target.params.append(_list_option(flag.name, f"{flag.help}."))
        if is_update:
            target.params.append(_list_option(f"{flag.name}-rm", f"Undo --{flag.name}."))
    for number in _NUMBERS:
        target.params.append(click.Option([f"--{number.name}"], type=number.type, help=f"{number.help}; 0 for none."))


def _list_option(name: str, text: str) -> click.Option:
    return click.Option([f"--{name}"], type=options.LIST, multiple=True, help=text)


@command("create", "Create a team. It takes over the objects of its stacks, if they keep its policy.")
@click.argument("name")
@click.pass_obj
def create(client: Client, /, name: str, **given: _Given) -> None:
    empty = cast(api.TeamSpec, {"Name": name, "Quota": {}, "Limits": {}})
    spec = _changed(empty, given)
    client.post(f"{TEAMS}/create", spec)
    _report(client, spec, objects={}, allowed=[])
    if not spec["Constraints"]:
        advice = f"pyswarm team update {name} --constraint node.role==worker"
        print_text(f"Its tasks may run on managers. If the cluster has workers, run `{advice}`.", err=True)


@command(
    "update",
    "Change a team. The flags of lists add items. Running tasks keep their limits. Taking away a stack, domain, port "
    "or exception ends the running commands of the team's users.",
)
@click.argument("name", metavar="TEAM", shell_complete=_complete)
@click.pass_obj
def update(client: Client, /, name: str, **given: _Given) -> None:
    stored = _details(client, name)
    spec = _changed(stored["Spec"], given)
    client.post(f"{path_to(TEAMS, stored['ID'])}/update", spec, {"version": stored["Version"]["Index"]})
    _report(client, spec, stored["Objects"], stored["Spec"]["Allow"])


_add_flags(create, is_update=False)
_add_flags(update, is_update=True)


def _changed(former: api.TeamSpec, given: Mapping[str, _Given]) -> api.TeamSpec:
    """Return a team's spec with the changes of the flags."""
    spec = deepcopy(former)
    for flag in _LISTS:
        spec[flag.key] = _changed_list(spec.get(flag.key, []), flag, given)
    if former.get("Stacks") and not spec["Stacks"]:
        raise click.ClickException("a team needs a stack: add another one with --stacks, or remove the team")
    for number in _NUMBERS:  # quotas come first, so a stated default limit replaces the one that a quota sets
        value = given[number.name.replace("-", "_")]
        if isinstance(value, int):
            _set_number(spec, number, value)
    return spec


def _changed_list(old: list[str], flag: _ListFlag, given: Mapping[str, _Given]) -> list[str]:
    added = _items_of(given[flag.name])
    removed = _items_of(given.get(f"{flag.name}_rm"))
    unknown = set(removed) - set(old)
    if unknown:
        raise click.ClickException(f"--{flag.name}-rm: the team has no {min(unknown)}: see `pyswarm team inspect`")
    kept = [item for item in old if item not in removed]
    return list(dict.fromkeys(kept + added))


def _items_of(value: _Given) -> list[str]:
    """Return the items of all uses of a list's flag."""
    return list(chain.from_iterable(value)) if isinstance(value, tuple) else []


def _set_number(spec: api.TeamSpec, flag: _NumberFlag, value: int) -> None:
    """Set a quota or a default limit. A quota of CPUs or memory also sets the default limit, if there is none."""
    section = cast(dict[str, int], spec[flag.section])
    section[flag.key] = value
    limits = cast(dict[str, int], spec["Limits"])
    needs_limit = value and flag.section == "Quota" and flag.key in _DEFAULT_LIMITS
    if needs_limit and not limits.get(flag.key):
        limits[flag.key] = _DEFAULT_LIMITS[flag.key].clamp(value // _TASKS_PER_QUOTA)


def _report(client: Client, spec: api.TeamSpec, objects: Mapping[str, list[str]], allowed: list[str]) -> None:
    """Print the team's name, and what follows from its change. `objects` and `allowed` are from before the change."""
    found = _details(client, spec["Name"])
    print_text(spec["Name"])
    for noun, names in found["Objects"].items():
        new = [name for name in names if name not in objects.get(noun, ())]
        if new:
            print_text(f"It takes over the {noun}s {', '.join(new)}.", err=True)
    if any(found["Spec"]["Limits"].values()):
        print_text(f"New tasks without limits get: {limits_text(found['Spec']['Limits'])}.", err=True)
    risky = [item for item in spec["Allow"] if item.startswith(ROOT_EXCEPTIONS) and item not in allowed]
    print_warnings(f"with {item}, the team's deployers may become root on the nodes" for item in risky)
    print_warnings(found["Violations"])


def _details(client: Client, name: str) -> api.TeamDetails:
    usage = client.get(ApiPath[api.TeamUsage](f"{path_to(TEAMS, name)}/usage"))
    stored = client.get(ApiPath[api.Team](path_to(TEAMS, name)))
    return {**stored, **usage}


def _row(found: api.TeamDetails) -> Row:
    amounts = {item.key: amount_of(item, found["Usage"], found["Spec"]["Quota"]).text for item in RESOURCES}
    stacks = ",".join(found["Spec"]["Stacks"])
    return Row(Name=found["Spec"]["Name"], Stacks=stacks, **amounts, Volumes=format_size(found["VolumeBytes"]))


@command("ls", "List the teams, each with its usage / quota. The size of volumes has no quota.")
@options.listing_flags
@click.pass_obj
def list_teams(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    teams = client.get(TEAMS, {"filters": options.filters_of(filters)})
    names = sorted(item["Spec"]["Name"] for item in teams)
    rows = [_row(_details(client, name)) for name in names]
    print_listing(_LISTING, rows, template, quiet)


@command("inspect", "Show the settings, usage and objects of one or more teams.")
@_names_argument
@options.inspect_format_option
@options.pretty_option
@click.pass_obj
def inspect(client: Client, names: tuple[str, ...], template: str, pretty: bool) -> None:
    inspect_each(names, lambda name: _details(client, name), template, _pretty, pretty)


def _pretty(found: api.TeamDetails) -> Iterator[str]:
    spec = found["Spec"]
    row = _row(found)
    yield f"Name: {spec['Name']}"
    for flag in _LISTS:
        yield f"{flag.key}: {', '.join(spec[flag.key]) or 'none'}"
    yield f"Default limits: {limits_text(spec['Limits'])}"
    yield "Usage / quota:"
    for resource in RESOURCES:
        yield f" {resource.noun}: {row[resource.key]}"
    yield f" volumes: {row['Volumes']}"
    for noun, names in found["Objects"].items():
        if names:
            yield f"{noun.title()}s: {', '.join(names)}"
    for text in found["Violations"]:
        yield f"Violation: {text}"


@command("rm", "Remove one or more teams. Their stacks run on, and then belong to the admins.")
@_names_argument
@click.pass_obj
def remove(client: Client, names: tuple[str, ...]) -> None:
    remove_each(client, TEAMS, names)
