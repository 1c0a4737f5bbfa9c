"""`team create`, `update`, `ls`, `inspect` and `rm`."""

from collections.abc import Iterator, Mapping
from copy import deepcopy
from itertools import chain
from typing import cast

import click

from core.levels import LEVEL_0_4
from core.settings.teams import RESOURCES
from core.units import format_size
from pyswarm.cli.output.printing import Listing, inspect_each, print_listing, print_text, print_warnings, remove_each
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing import options
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.common import api

TEAMS = ApiPath[list[api.Team]]("/pyswarm/teams")
_Given = tuple[list[str], ...] | int | None
"""The value of a flag."""
_LISTS = {
    "stacks": ("Stacks", "Its stacks, like shop,shop-pr-* (default: the team's name)"),
    "domains": ("Domains", "Host names for its routes, like shop.example.com,*.shop.example.com"),
    "ports": ("Ports", "Ports that it may publish, like 8000-8099"),
    "constraint": ("Constraints", "Constraint for its tasks and volumes, like node.role==worker"),
    "allow": ("Allow", "Exception from the policy, like backup:offsite or network:proxy"),
}
_NUMBERS = {
    "max-tasks": ("Quota", "Tasks", options.COUNT, "Quota of tasks"),
    "max-cpus": ("Quota", "NanoCPUs", options.CPUS, "Quota for the CPU limits of all tasks"),
    "max-memory": ("Quota", "MemoryBytes", options.SIZE, "Quota for the memory limits of all tasks"),
    "max-images": ("Quota", "ImageBytes", options.SIZE, "Quota for the size of its stored images"),
    "max-objects": ("Quota", "Objects", options.COUNT, "Quota of services, networks, secrets and configs"),
    "default-cpus": ("Limits", "NanoCPUs", options.CPUS, "CPU limit of tasks without one (with a quota: up to 1)"),
    "default-memory": ("Limits", "MemoryBytes", options.SIZE, "The same for memory (with a quota: up to 512M)"),
    "default-pids": ("Limits", "Pids", options.COUNT, "The same for the number of processes"),
    "default-log-size": ("Limits", "LogBytes", options.SIZE, "The same for the size of logs"),
}
_DEFAULTS = {"NanoCPUs": (10**7, 10**9), "MemoryBytes": (6 << 20, 512 << 20)}
"""The range of the default limit that comes with a quota. Within it, the quota suffices for 16 tasks."""
_GIVE_ROOT = ("bind:", "device:", "cap:", "label:pyswarm.", "label:io.pyswarm.", "label:*", "network:host")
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
    for flag, (_, text) in _LISTS.items():
        helps = {flag: f"{text}.", f"{flag}-rm": f"Undo --{flag}."} if is_update else {flag: f"{text}."}
        target.params += (
            click.Option([f"--{key}"], type=options.LIST, multiple=True, help=helps[key]) for key in helps
        )
    for flag, (_, _, kind, text) in _NUMBERS.items():
        target.params.append(click.Option([f"--{flag}"], type=kind, help=f"{text}; 0 for none."))


@command("create", "Create a team. It takes over the objects of its stacks, if they keep its policy.")
@click.argument("name")
@click.pass_obj
def create(client: Client, /, name: str, **given: _Given) -> None:
    client.require_level(LEVEL_0_4, "teams")
    spec = _changed(cast("api.TeamSpec", {"Name": name, "Quota": {}, "Limits": {}}), given)
    client.post(f"{TEAMS}/create", spec)
    _report(client, spec, {}, [])
    if not spec["Constraints"]:
        advice = f"pyswarm team update {name} --constraint node.role==worker"
        print_text(f"Its tasks may run on managers. If the cluster has workers, run `{advice}`.", err=True)


@command("update", "Change a team. The flags of lists add items. Running tasks keep their limits.")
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
    lists, numbers = cast("dict[str, list[str]]", spec), cast("dict[str, dict[str, int]]", spec)
    items = {name: list(chain(*value)) for name, value in given.items() if isinstance(value, tuple)}
    for flag, (key, _) in _LISTS.items():
        old, removed = lists.get(key, []), items.get(f"{flag}_rm", [])
        if unknown := set(removed) - set(old):
            raise click.ClickException(f"--{flag}-rm: the team has no {min(unknown)}: see `pyswarm team inspect`")
        lists[key] = list(dict.fromkeys([*(item for item in old if item not in removed), *items[flag]]))
    if former.get("Stacks") and not spec["Stacks"]:
        raise click.ClickException("a team needs a stack: add another one with --stacks, or remove the team")
    for flag, (part, key, _, _) in _NUMBERS.items():  # quotas come first, so a stated default replaces this one
        if isinstance(value := given[flag.replace("-", "_")], int):
            numbers[part][key] = value
            if value and part == "Quota" and key in _DEFAULTS and not numbers["Limits"].get(key):
                numbers["Limits"][key] = min(max(value // 16, _DEFAULTS[key][0]), _DEFAULTS[key][1])
    return spec


def _report(client: Client, spec: api.TeamSpec, objects: Mapping[str, list[str]], allowed: list[str]) -> None:
    """Print the team's name, and what follows from its change. `objects` and `allowed` are from before the change."""
    found = _details(client, spec["Name"])
    print_text(spec["Name"])
    for noun, names in found["Objects"].items():
        if new := [name for name in names if name not in objects.get(noun, ())]:
            print_text(f"It takes over the {noun}s {', '.join(new)}.", err=True)
    if any(found["Spec"]["Limits"].values()):
        print_text(f"New tasks without limits get: {_limits(found['Spec']['Limits'])}.", err=True)
    risky = [item for item in spec["Allow"] if item.startswith(_GIVE_ROOT) and item not in allowed]
    print_warnings(f"with {item}, the team's deployers may become root on the nodes" for item in risky)
    print_warnings(found["Violations"])


def _details(client: Client, name: str) -> api.TeamDetails:
    client.require_level(LEVEL_0_4, "teams")
    usage = client.get(ApiPath[api.TeamUsage](f"{path_to(TEAMS, name)}/usage"))
    return {**client.get(ApiPath[api.Team](path_to(TEAMS, name))), **usage}


def _limits(limits: api.TaskLimits) -> str:
    shown = {
        f"{limits['NanoCPUs'] / 1e9:g} CPUs": limits["NanoCPUs"],
        f"{format_size(limits['MemoryBytes'])} of memory": limits["MemoryBytes"],
        f"{limits['Pids']} processes": limits["Pids"],
        f"{format_size(limits['LogBytes'])} of logs": limits["LogBytes"],
    }
    return ", ".join(filter(shown.get, shown)) or "none"


def _row(found: api.TeamDetails) -> Row:
    used, quota = (cast("dict[str, int]", item) for item in (found["Usage"], found["Spec"]["Quota"]))
    amounts = {key: show(used[key]) + (f" / {show(quota[key])}" if quota[key] else "") for _, key, _, show in RESOURCES}
    stacks = ",".join(found["Spec"]["Stacks"])
    return Row(Name=found["Spec"]["Name"], Stacks=stacks, **amounts, Volumes=format_size(found["VolumeBytes"]))


@command("ls", "List the teams, each with its usage / quota. The size of volumes has no quota.")
@options.listing_flags
@click.pass_obj
def list_teams(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    client.require_level(LEVEL_0_4, "teams")
    names = sorted(item["Spec"]["Name"] for item in client.get(TEAMS, {"filters": options.filters_of(filters)}))
    print_listing(_LISTING, [_row(_details(client, name)) for name in names], template, quiet)


@command("inspect", "Show the settings, usage and objects of one or more teams.")
@_names_argument
@options.inspect_format_option
@options.pretty_option
@click.pass_obj
def inspect(client: Client, names: tuple[str, ...], template: str, pretty: bool) -> None:
    inspect_each(names, lambda name: _details(client, name), template, _pretty, pretty)


def _pretty(found: api.TeamDetails) -> Iterator[str]:
    spec, lists, row = found["Spec"], cast("dict[str, list[str]]", found["Spec"]), _row(found)
    yield f"Name: {spec['Name']}"
    yield from (f"{key}: {', '.join(lists[key]) or 'none'}" for key, _ in _LISTS.values())
    yield f"Default limits: {_limits(spec['Limits'])}"
    yield "Usage / quota:"
    yield from (f" {item.noun}: {row[item.key]}" for item in RESOURCES)
    yield f" volumes: {row['Volumes']}"
    yield from (f"{noun.title()}s: {', '.join(names)}" for noun, names in found["Objects"].items() if names)
    yield from (f"Violation: {text}" for text in found["Violations"])


@command("rm", "Remove one or more teams. Their stacks run on, and then belong to the admins.")
@_names_argument
@click.pass_obj
def remove(client: Client, names: tuple[str, ...]) -> None:
    client.require_level(LEVEL_0_4, "teams")
    remove_each(client, TEAMS, names)
