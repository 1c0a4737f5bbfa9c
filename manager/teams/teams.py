"""Checks the creation, change and removal of teams."""

import re
from collections.abc import Iterator
from dataclasses import astuple, replace
from itertools import product

from core.errors import FailedPrecondition, InvalidArgument
from core.model import BackupTarget, Config, Image, Network, Role, Router, Secret, Service, Team, TeamSpec, User, Volume
from core.settings import log_limit
from core.settings.label_families import invalid, quoted
from core.settings.labels import STACK
from core.settings.routes import parse_host
from core.settings.teams import NAME_RULE, covers, is_own, is_team_name, parse_grant, port_range
from manager.allocator.ports import FIRST_AUTOMATIC, LAST_AUTOMATIC
from manager.queries.constraints import is_known, parse_constraints
from manager.queries.nodes import hostname_of
from manager.queries.tasks import is_live
from manager.queries.team_rules import Rules, taken_from
from manager.queries.teams import suits_team
from manager.state.store import STORED, View
from manager.teams.policy import Named, named_by, rules_of_object

_EXCEPTION = re.compile(r"gpus|global|(backup|network|secret|device|label):\S+|cap:(?!CAP_)[A-Z_]+|bind:(/|/.*[^/])")
_MOST_ITEMS = 100
_MOST_OBSTACLES = 10
_SMALLEST_LIMITS = (10**7, 6 << 20, 1, log_limit.SMALLEST)
"""In the order of the fields of `TaskLimits`. Nodes refuse lower ones."""


def check_spec(view: View, spec: TeamSpec) -> None:
    """Raise an error if the cluster cannot have this team, which may replace the one with its name."""
    _check_values(spec)
    for other in (team.spec for team in view.all(Team) if team.spec.name != spec.name):
        for shared in _overlaps(spec, other):
            raise InvalidArgument(f"{shared} of team {other.name}: teams cannot share stacks, domains or ports")
    stored = view.named(Team, spec.name)
    if obstacles := list(dict.fromkeys(_obstacles(view, spec, stored.spec if stored else TeamSpec()))):
        listed = "".join(f"\n  {text}" for text in obstacles[:_MOST_OBSTACLES])
        raise FailedPrecondition(f"team {spec.name} cannot have these settings yet:{listed}")


def objects_of(view: View, team: TeamSpec) -> dict[str, list[str]]:
    """Return the names of the team's objects by kind, with the volumes that only nodes know."""
    kinds = (Service, Network, Secret, Config, Volume, Image)
    found = {STORED[kind].noun: {STORED[kind].shown_name(item) for item in view.all(kind)} for kind in kinds}
    found["volume"] |= {local.name for node in view.nodes() if node.volumes for local in node.volumes.volumes}
    return {noun: sorted(name for name in names if is_own(team, name)) for noun, names in found.items()}


def check_unused(view: View, team: Team) -> None:
    """Raise FailedPrecondition while users have roles in the team. They would get those of a later team."""
    users = [
        user.spec.name
        for user in view.all(User)
        if any(parse_grant(grant)[1] == team.spec.name for grant in user.spec.grants)
    ]
    if users:
        raise FailedPrecondition(
            f"these users still have roles in {team.spec.name}: {', '.join(sorted(users))}. Take the roles away with "
            "`pyswarm user update`, or remove the users"
        )


def _check_values(spec: TeamSpec) -> None:
    if not is_team_name(spec.name):
        raise InvalidArgument(f"invalid team name: {NAME_RULE}")
    if max(map(len, (spec.stacks, spec.domains, spec.ports, spec.constraints, spec.allow))) > _MOST_ITEMS:
        raise InvalidArgument(f"each list of a team can have at most {_MOST_ITEMS} items")
    for stack in (item for item in spec.stacks if not is_team_name(re.sub(r"(?<=.)\*\Z", "0", item))):
        raise invalid("stack", stack, f"{NAME_RULE}. A name may end with *")
    for domain in (item for item in spec.domains if parse_host(item) != item):
        raise invalid("domain", domain, f"write {parse_host(domain)}")
    for text, ports in zip(spec.ports, map(port_range, spec.ports), strict=True):
        if not ports or ports[-1] > 65535 or (ports[0] <= LAST_AUTOMATIC and ports[-1] >= FIRST_AUTOMATIC):
            automatic = f"{FIRST_AUTOMATIC}-{LAST_AUTOMATIC}"
            raise invalid("ports", text, f"write them like 8000-8099, outside the automatic ports {automatic}")
    for constraint in (item for item in parse_constraints(spec.constraints) if not is_known(item.key)):
        raise invalid("constraint", str(constraint), "no node has this key; write it like node.role==worker")
    for constraint in (item for item in parse_constraints(spec.constraints) if item.key.lower() == "node.role"):
        if constraint.value.upper() not in Role.__members__:
            raise invalid("constraint", str(constraint), "the roles are manager and worker")
    for text in (item for item in spec.allow if not _EXCEPTION.fullmatch(item)):
        forms = "backup:TARGET, network:NAME, secret:NAME, bind:/PATH, device:/PATH, cap:NET_ADMIN, label:KEY"
        raise invalid("exception", text, f"use {forms}, gpus or global")
    limits = zip(astuple(spec.limits), _SMALLEST_LIMITS, strict=True)
    if min(astuple(spec.quota)) < 0 or any(value and value < least for value, least in limits):
        raise InvalidArgument("a quota cannot be negative, and default limits need 0.01 CPUs, 6M and 64K of logs, or 0")
    for flag, most, default in (
        ("cpus", spec.quota.nano_cpus, spec.limits.nano_cpus),
        ("memory", spec.quota.memory_bytes, spec.limits.memory_bytes),
    ):
        if most and not 0 < default <= most:
            raise InvalidArgument(
                f"with --max-{flag}, each task needs a limit: set a --default-{flag} within the quota"
            )


def _overlaps(one: TeamSpec, other: TeamSpec) -> Iterator[str]:
    for own, taken in product(one.stacks, other.stacks):
        if any(a == b or (a.endswith("*") and b.startswith(a[:-1])) for a, b in ((own, taken), (taken, own))):
            yield f"the stack {own} overlaps {taken}"
    for own, taken in product(one.domains, other.domains):
        if covers(own, taken) or covers(taken, own):
            yield f"the domain {own} overlaps {taken}"
    for own, taken in product(one.ports, other.ports):
        if port_range(own)[0] in port_range(taken) or port_range(taken)[0] in port_range(own):
            yield f"the ports {own} overlap {taken}"


def _obstacles(view: View, team: TeamSpec, former: TeamSpec) -> Iterator[str]:
    """Yield why the team cannot take over an object. What it had before may break a stricter policy."""
    rules = Rules(view, team)

    def is_new(name: str) -> bool:
        return is_own(team, name) and not is_own(former, name)

    has_node = any(suits_team(team, node) for node in view.nodes())
    for service in view.services():
        name = service.spec.name
        running = {task.spec_version: task.spec for task in view.tasks_of_service(service.id) if is_live(task)}
        if running and not has_node and is_own(team, name) and (is_new(name) or team.constraints != former.constraints):
            yield f"its services would stop, because no node satisfies {', '.join(team.constraints)}"
        for spec in (service.spec, *(replace(service.spec, task=task) for task in running.values())):
            if is_new(name):
                yield from (f"service {name}: {text}" for text in rules.of_service(spec))
            elif not is_own(team, name):
                known = () if is_own(former, name) else set(taken_from(former, spec))
                yield from (f"service {name} uses {used}" for used in taken_from(team, spec) if used not in known)
    specs: list[Named] = [network.spec for network in view.networks() if not network.removed]
    specs += (*(item.spec for item in view.secrets()), *(item.spec for item in view.configs()))
    for item in (*specs, *(image.spec for image in view.all(Image))):
        if is_new(item.name):
            yield from (f"{item.name}: {text}" for text in rules_of_object(rules, item))
        elif not is_own(team, item.name) and is_new(stack := item.labels.get(STACK, "")):
            yield f"{item.name} is in the stack {quoted(stack)}, but its name is not: remove it"
    of_targets = [named_by(target.spec) for target in view.all(BackupTarget)]
    for named in (*of_targets, *(named_by(router.spec) for router in view.all(Router))):
        for noun, name in named:
            if is_own(team, name):
                yield f"a backup target or the router uses the {noun} {name}: give it one with another name"
    for volume in (volume for volume in view.all(Volume) if is_own(team, volume.spec.name)):
        name, home = volume.spec.name, view.node(volume.node_id)
        yield from (f"volume {name}: {text}" for text in rules.of_volume(volume.labels) if is_new(name))
        # Otherwise its tasks would stop, or start elsewhere without their data.
        if home is not None and not suits_team(team, home) and (is_new(name) or suits_team(former, home)):
            move = f"pyswarm volume move --to NODE {name}"
            yield f"volume {name} is on {hostname_of(home)}, outside the constraints: use `{move}`"
    for node in view.nodes():
        for local in (local for local in (node.volumes.volumes if node.volumes else ()) if local.options):
            if is_new(local.name):
                yield f"volume {local.name} on {hostname_of(node)} has a driver or driver options: remove it"
