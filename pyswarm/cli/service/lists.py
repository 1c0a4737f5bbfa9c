"""Repeatable flags, such as --dns: `service create` takes --dns, `service update` takes --dns-add and --dns-rm."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address

import click

from core.errors import InvalidArgument
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.cli.parsing.options import LABEL, Parsed, mapping
from pyswarm.cli.service import run_options
from pyswarm.common import api
from pyswarm.common.json_objects import list_at, put_at

_ULIMIT = re.compile(r"([a-z]+)=(-?\d+)(?::(-?\d+))?")
_ULIMITS = "core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack"
_UNLIMITED = -1
_DOMAIN_LABEL = "[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?"
_DOMAIN = re.compile(rf"({_DOMAIN_LABEL}(?:\.{_DOMAIN_LABEL})*)\.?")
_SPREAD = "spread="


@dataclass(frozen=True)
class ListFlag:
    """A repeatable flag, and the list in the task template that contains its values."""

    name: str
    what: str
    help: str
    path: tuple[str, ...]
    type: FlagValue = None
    key: Callable[[FlagValue], str] = str
    """Function that returns an item's key. The value of a -rm flag is such a key."""
    without: Callable[[FlagValue, Sequence[str]], FlagValue] | None = None
    """Function that removes values from an item, such as names from a line of a hosts file. It returns None if no value
    is left."""
    is_sorted: bool = False
    """Whether `service update` sorts the list, as Docker's command does."""
    is_strict: bool = False
    """Whether removing a missing value is an error, as with Docker's command."""

    @property
    def parameter(self) -> str:
        return self.name.replace("-", "_")


def parse_dns(text: str) -> str:
    try:
        return str(ip_address(text.strip()))
    except ValueError:
        raise InvalidArgument(f"{text} is not an ip address: write it like 10.0.0.53") from None


def parse_dns_search(text: str) -> str:
    """Return the domain without spaces around it and without a final dot.

    The text `.` stays as it is. It means that containers have no search domain.
    """
    domain = text.strip()
    match = _DOMAIN.fullmatch(domain)
    if domain != "." and (match is None or not re.search("[a-zA-Z]", domain)):
        raise InvalidArgument(f"{text} is not a valid domain: write it like example.com")
    return match[1] if match else domain


def parse_host(text: str) -> str:
    """Convert `NAME:ADDRESS` or `NAME=ADDRESS` to a line of a hosts file, `ADDRESS NAME`."""
    name, separator, address = text.partition("=") if "=" in text else text.partition(":")
    address = address.removeprefix("[").removesuffix("]")
    try:
        is_valid = address == "host-gateway" or bool(ip_address(address))
    except ValueError:
        is_valid = False
    if not (name and separator and is_valid):
        raise InvalidArgument(f"bad format for add-host: {text!r}: write it like db:10.0.0.9")
    return f"{address} {name}"


def parse_ulimit(text: str) -> api.Ulimit:
    match = _ULIMIT.fullmatch(text)
    if match is None:
        raise InvalidArgument(f"invalid ulimit argument: {text}: write it like nofile=1024:2048")
    if match[1] not in _ULIMITS.split():
        raise InvalidArgument(f"invalid ulimit type: {match[1]}; valid types: {_ULIMITS}")
    soft = int(match[2])
    hard = int(match[3] or soft)
    if hard != _UNLIMITED and (soft > hard or soft == _UNLIMITED):
        shown = "unlimited" if soft == _UNLIMITED else soft
        raise InvalidArgument(f"ulimit soft limit must be less than or equal to hard limit: {shown} > {hard}")
    return {"Name": match[1], "Hard": hard, "Soft": soft}


def parse_generic(text: str) -> api.GenericResource:
    kind, _, number = text.partition("=")
    if not kind or not re.fullmatch(r"[0-9]{1,18}", number):
        raise InvalidArgument(f"invalid generic resource {text!r}: write it like gpu=2")
    return {"DiscreteResourceSpec": {"Kind": kind, "Value": int(number)}}


def parse_preference(text: str) -> api.Preference:
    if not text.startswith(_SPREAD):
        raise InvalidArgument(f"invalid placement preference {text!r}: write it like spread=node.labels.zone")
    return {"Spread": {"SpreadDescriptor": text.removeprefix(_SPREAD)}}


def _kind(resource: api.GenericResource) -> str:
    return (resource.get("DiscreteResourceSpec") or resource.get("NamedResourceSpec") or api.NamedResource()).get(
        "Kind", ""
    )


def _without_hosts(line: str, remove: Sequence[str]) -> str | None:
    """Remove names from a line of a hosts file. `remove` contains NAME, NAME:ADDRESS or NAME=ADDRESS."""
    address, *names = line.split()
    kept = [name for name in names if not {name, f"{name}:{address}", f"{name}={address}"} & set(remove)]
    return " ".join([address, *kept]) if kept else None


_CONTAINER = ("ContainerSpec",)
_DNS = ("ContainerSpec", "DNSConfig")
LIST_FLAGS = (
    ListFlag("dns", "a DNS server", "DNS servers.", (*_DNS, "Nameservers"), Parsed("ip", parse_dns), is_sorted=True),
    ListFlag("dns-option", "a DNS option", "DNS options, like ndots:1.", (*_DNS, "Options"), is_sorted=True),
    ListFlag(
        "dns-search",
        "a DNS search domain",
        "DNS search domains.",
        (*_DNS, "Search"),
        Parsed("domain", parse_dns_search),
        is_sorted=True,
    ),
    ListFlag(
        "generic-resource",
        "a generic resource",
        "Generic resources to reserve, like gpu=2.",
        ("Resources", "Reservations", "GenericResources"),
        Parsed("resource", parse_generic),
        _kind,
        is_strict=True,
    ),
    ListFlag("group", "a group of the container", "Supplementary groups of the container.", (*_CONTAINER, "Groups")),
    ListFlag(
        "host",
        "an entry of the container's hosts file",
        "Entries for the container's hosts file, like db:10.0.0.9.",
        (*_CONTAINER, "Hosts"),
        Parsed("host", parse_host),
        without=_without_hosts,
    ),
    ListFlag(
        "placement-pref",
        "a placement preference",
        "Placement preferences, like spread=node.labels.zone.",
        ("Placement", "Preferences"),
        Parsed("pref", parse_preference),
        key=lambda preference: f"{_SPREAD}{preference['Spread']['SpreadDescriptor']}",
    ),
    ListFlag(
        "ulimit",
        "a ulimit",
        "Ulimits, like nofile=1024:2048.",
        (*_CONTAINER, "Ulimits"),
        Parsed("ulimit", parse_ulimit),
        key=lambda limit: limit["Name"],
        is_sorted=True,
    ),
    *(
        ListFlag(
            option.flag,
            f"a value of `service create --{option.flag}`",
            run_options.help_of(option),
            (*_CONTAINER, "RunOptions", option.field),
            run_options.type_of(option),
            key=partial(run_options.key_of, option),
            without=run_options.unless_named,
        )
        for option in run_options.REPEATABLE
    ),
)


def create_lists[F: CommandFunction](command: F) -> F:
    """Add the repeatable flags of `service create` to a command."""
    for flag in reversed(LIST_FLAGS):
        command = click.option(f"--{flag.name}", multiple=True, type=flag.type, help=flag.help)(command)
    return click.option("--sysctl", multiple=True, type=LABEL, help="Kernel parameters, like net.a=1.")(command)


def update_lists[F: CommandFunction](command: F) -> F:
    """Add the -add and -rm flags of `service update` to a command."""
    for flag in reversed(LIST_FLAGS):
        command = add_and_remove(flag.name, flag.what, add=flag.type)(command)
    return add_and_remove("sysctl", "a kernel parameter", " by its name", LABEL)(command)


def add_and_remove[F: CommandFunction](
    name: str, what: str, remove_by: str = "", add: FlagValue = None, remove: FlagValue = None
) -> Callable[[F], F]:
    """Return a decorator that adds `--NAME-add` and `--NAME-rm` to a command."""

    def decorate(command: F) -> F:
        command = click.option(f"--{name}-rm", multiple=True, type=remove, help=f"Remove {what}{remove_by}.")(command)
        return click.option(f"--{name}-add", multiple=True, type=add, help=f"Add or update {what}.")(command)

    return decorate


def set_lists(template: api.TaskSpec, given: dict[str, FlagValue]) -> None:
    """Write the repeatable flags of `service create` into a task template."""
    for flag in LIST_FLAGS:
        if given[flag.parameter]:
            put_at(template, flag.path, by_key([], given[flag.parameter], (), flag.key))
    if given["sysctl"]:
        template["ContainerSpec"]["Sysctls"] = mapping(given["sysctl"])


def change_lists(template: api.TaskSpec, given: dict[str, FlagValue]) -> None:
    """Apply the -add and -rm flags of `service update` to a task template. Raises click.ClickException."""
    for flag in LIST_FLAGS:
        add, remove = given[f"{flag.parameter}_add"], given[f"{flag.parameter}_rm"]
        if add or remove:
            items = list_at(template, flag.path)
            if flag.is_strict:
                _check_removals(flag, [*items, *add], remove)
            if flag.without is not None:
                items = [left for item in items if (left := flag.without(item, remove)) is not None]
            changed = by_key(items, add, remove, flag.key)
            put_at(template, flag.path, sorted(changed, key=flag.key) if flag.is_sorted else changed)
    if given["sysctl_add"] or given["sysctl_rm"]:
        container = template["ContainerSpec"]
        container["Sysctls"] = changed_mapping(container.get("Sysctls"), given["sysctl_add"], given["sysctl_rm"])


def _check_removals(flag: ListFlag, items: Sequence[object], remove: Sequence[str]) -> None:
    """Raise click.ClickException if a value to remove matches no item."""
    for value in remove:
        if value not in map(flag.key, items):
            raise click.ClickException(f"could not find {flag.name} `{value}` to remove it")


def by_key[T](items: Sequence[T], add: Sequence[T], remove: Sequence[str], key: Callable[[T], str]) -> list[T]:
    """Return the items whose key is not in `remove`, together with the items of `add`.

    An added item replaces an item with the same key.
    """
    kept = {key(item): item for item in items if key(item) not in remove}
    return list({**kept, **{key(item): item for item in add}}.values())


def changed_mapping(current: Mapping[str, str] | None, add: Sequence[str], remove: Sequence[str]) -> dict[str, str]:
    """Return a changed mapping, such as labels. `add` contains `key=value` texts, and `remove` contains keys."""
    return {name: value for name, value in (current or {}).items() if name not in remove} | mapping(add)
