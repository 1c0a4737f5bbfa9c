"""Checks the creation, change and removal of teams."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import astuple
from itertools import product

from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    Config,
    Environment,
    Image,
    Network,
    Notifier,
    Role,
    Secret,
    Service,
    TaskLimits,
    Team,
    TeamSpec,
    User,
    Volume,
)
from core.settings import log_limit
from core.settings.label_families import invalid
from core.settings.routes import parse_host
from core.settings.teams import NAME_RULE, covers, is_own, is_team_name, matches_pattern, parse_grant, port_range
from manager.allocator.ports import FIRST_AUTOMATIC, LAST_AUTOMATIC
from manager.rules.constraints import is_known, parse_constraints
from manager.state.store import STORED, View
from manager.teams.takeover import Takeover

_EXCEPTION = re.compile(
    r"build|gpus|global|log:journald|(backup|network|secret|device|label):\S+|cap:(?!CAP_)[A-Z_]+|bind:(/|/.*[^/])"
)
_MOST_ITEMS = 100
_MOST_OBSTACLES = 10
_SMALLEST_LIMITS = TaskLimits(nano_cpus=10**7, memory_bytes=6 << 20, pids=1, log_bytes=log_limit.SMALLEST)
"""Nodes refuse lower limits."""


def check_spec(view: View, spec: TeamSpec) -> None:
    """Raise an error if the cluster cannot have this team, which may replace the one with its name."""
    _check_values(spec)
    for other in view.all(Team):
        if other.spec.name == spec.name:
            continue
        if shared := next(_overlaps(spec, other.spec), ""):
            raise InvalidArgument(f"{shared} of team {other.spec.name}: teams cannot share stacks, domains or ports")
    stored = view.named(Team, spec.name)
    former = stored.spec if stored else TeamSpec()
    obstacles = Takeover(view, spec, former).obstacles()
    if obstacles:
        listed = "".join(f"\n  {text}" for text in obstacles[:_MOST_OBSTACLES])
        raise FailedPrecondition(f"team {spec.name} cannot have these settings yet:{listed}")


def objects_of(view: View, team: TeamSpec) -> dict[str, list[str]]:
    """Return the names of the team's objects by kind, with the volumes that only nodes know."""
    found = {}
    for kind in (Service, Network, Secret, Config, Volume, Image, Environment):
        stored = STORED[kind]
        names = {stored.shown_name(item) for item in view.all(kind)}
        if kind is Volume:
            names.update(_volumes_on_nodes(view))
        found[stored.noun] = sorted(name for name in names if is_own(team, name))
    return found


def check_unused(view: View, team: Team) -> None:
    """Raise FailedPrecondition while the team has users or receivers. A later team of its name would get them."""
    users = [user.spec.name for user in view.all(User) if _has_role_in(user, team)]
    if users:
        raise FailedPrecondition(
            f"these users still have roles in {team.spec.name}: {', '.join(sorted(users))}. Take the roles away with "
            "`pyswarm user update`, or remove the users"
        )
    receivers = sorted(item.spec.name for item in view.all(Notifier) if item.spec.team == team.spec.name)
    if receivers:
        raise FailedPrecondition(f"{team.spec.name} still has receivers: run `pyswarm notify rm {' '.join(receivers)}`")


def _volumes_on_nodes(view: View) -> Iterator[str]:
    for node in view.nodes():
        if node.volumes:
            yield from (local.name for local in node.volumes.volumes)


def _has_role_in(user: User, team: Team) -> bool:
    grants = map(parse_grant, user.spec.grants)
    return any(team_name == team.spec.name for _, team_name in grants)


def _check_values(spec: TeamSpec) -> None:
    if not is_team_name(spec.name):
        raise InvalidArgument(f"invalid team name: {NAME_RULE}")
    for items in (spec.stacks, spec.domains, spec.ports, spec.constraints, spec.allow):
        if len(items) > _MOST_ITEMS:
            raise InvalidArgument(f"each list of a team can have at most {_MOST_ITEMS} items")
    _check_stacks(spec.stacks)
    _check_domains(spec.domains)
    _check_ports(spec.ports)
    _check_constraints(spec.constraints)
    _check_exceptions(spec.allow)
    _check_quota_and_limits(spec)


def _check_stacks(patterns: Iterable[str]) -> None:
    for pattern in patterns:
        example = pattern
        if pattern.endswith("*"):  # `shop-*` is valid, although the name `shop-` is not
            example = pattern.removesuffix("*") + "0"
        if pattern == "*" or not is_team_name(example):
            raise invalid("stack", pattern, f"{NAME_RULE}. A name may end with *")


def _check_domains(domains: Iterable[str]) -> None:
    for domain in domains:
        normalized = parse_host(domain)
        if normalized != domain:
            raise invalid("domain", domain, f"write {normalized}")


def _check_ports(texts: Iterable[str]) -> None:
    automatic = range(FIRST_AUTOMATIC, LAST_AUTOMATIC + 1)
    for text in texts:
        ports = port_range(text)
        if not ports or ports[-1] > 65535 or _ranges_overlap(ports, automatic):
            advice = f"write them like 8000-8099, outside the automatic ports {FIRST_AUTOMATIC}-{LAST_AUTOMATIC}"
            raise invalid("ports", text, advice)


def _check_constraints(texts: tuple[str, ...]) -> None:
    constraints = parse_constraints(texts)
    for constraint in constraints:
        if not is_known(constraint.key):
            raise invalid("constraint", str(constraint), "no node has this key; write it like node.role==worker")
    for constraint in constraints:
        if constraint.key.lower() == "node.role" and constraint.value.upper() not in Role.__members__:
            raise invalid("constraint", str(constraint), "the roles are manager and worker")


def _check_exceptions(texts: Iterable[str]) -> None:
    for text in texts:
        if not _EXCEPTION.fullmatch(text):
            forms = "backup:TARGET, network:NAME, secret:NAME, bind:/PATH, device:/PATH, cap:NET_ADMIN, label:KEY"
            raise invalid("exception", text, f"use {forms}, log:journald, build, gpus or global")


def _check_quota_and_limits(spec: TeamSpec) -> None:
    has_negative_quota = min(astuple(spec.quota)) < 0
    limits = zip(astuple(spec.limits), astuple(_SMALLEST_LIMITS), strict=True)
    has_too_low_limit = any(limit != 0 and limit < smallest for limit, smallest in limits)
    if has_negative_quota or has_too_low_limit:
        raise InvalidArgument("a quota cannot be negative, and default limits need 0.01 CPUs, 6M and 64K of logs, or 0")
    _check_default_limit("cpus", spec.limits.nano_cpus, spec.quota.nano_cpus)
    _check_default_limit("memory", spec.limits.memory_bytes, spec.quota.memory_bytes)


def _check_default_limit(flag: str, default: int, quota: int) -> None:
    if quota and not 0 < default <= quota:
        raise InvalidArgument(f"with --max-{flag}, each task needs a limit: set a --default-{flag} within the quota")


def _overlaps(one: TeamSpec, other: TeamSpec) -> Iterator[str]:
    for own, taken in product(one.stacks, other.stacks):
        if matches_pattern(own, taken) or matches_pattern(taken, own):
            yield f"the stack {own} overlaps {taken}"
    for own, taken in product(one.domains, other.domains):
        if covers(own, taken) or covers(taken, own):
            yield f"the domain {own} overlaps {taken}"
    for own, taken in product(one.ports, other.ports):
        if _ranges_overlap(port_range(own), port_range(taken)):
            yield f"the ports {own} overlap {taken}"


def _ranges_overlap(one: range, other: range) -> bool:
    return one.start in other or other.start in one
