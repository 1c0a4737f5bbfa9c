"""Tells a client all that a team's settings mean for a stack. It enforces nothing: `policy.py` and `quota.py` do."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.model import (
    Config,
    LogDriver,
    Network,
    NetworkSpec,
    ResourceRequirements,
    Resources,
    Secret,
    ServiceSpec,
    TaskLimits,
    TaskSpec,
    Team,
    TeamSpec,
)
from core.settings.log_limit import UNROTATED_DRIVER, with_limit
from core.settings.teams import ROOT_EXCEPTIONS, is_own, limits_of
from manager.rules.team_references import NamedObject, named_objects
from manager.rules.team_refusal import Refusal
from manager.rules.team_rules import Rules
from manager.state.store import View
from manager.teams.policy import only_scales_down, rules_of_object
from manager.teams.quota import excesses, usage_of


class Objection(NamedTuple):
    subject: NamedObject
    message: str
    flag: str
    """The flag of `team update` that removes it; empty if the stack should change instead."""

    @property
    def can_give_root(self) -> bool:
        return any(word.startswith(ROOT_EXCEPTIONS) for word in shlex.split(self.flag))


def objections(
    view: View, team: Team, stack: str, services: Sequence[ServiceSpec], networks: Sequence[NetworkSpec]
) -> list[Objection]:
    """Return all broken rules, and with them the exceeded quotas. Those alone are left to the leader's exact count."""
    rules = Rules(view, team.spec)
    new_networks = [spec for spec in networks if view.named(Network, spec.name) is None]
    found: list[Objection] = []
    for service in services:
        if not only_scales_down(view, service):
            found += (_objection("service", service.name, item) for item in rules.of_service(service))
    for network in new_networks:
        found += (_objection("network", network.name, item) for item in rules_of_object(rules, network))
    if found:
        found += _of_quota(view, team, stack, services, len(new_networks))
    return list(dict.fromkeys(found))


def _objection(noun: str, name: str, refusal: Refusal) -> Objection:
    message = refusal.reason if refusal.advised_flag else str(refusal)
    return Objection(NamedObject(noun, name), message, refusal.advised_flag)


def _of_quota(
    view: View, team: Team, stack: str, services: Sequence[ServiceSpec], new_networks: int
) -> Iterator[Objection]:
    after = usage_of(view, team, services)
    after = replace(after, objects=after.objects + new_networks + _count_new_files(view, team.spec, services))
    for excess in excesses(team.spec, usage_of(view, team), after):
        yield Objection(NamedObject("stack", stack), f"{stack} {excess.reason}", excess.flag)


def _count_new_files(view: View, team: TeamSpec, services: Sequence[ServiceSpec]) -> int:
    """Count the team's secrets and configs that the services use, and that do not exist yet."""
    missing = {item for spec in services for item in named_objects(spec) if item.noun in ("secret", "config")}
    missing -= {NamedObject("secret", secret.spec.name) for secret in view.all(Secret)}
    missing -= {NamedObject("config", config.spec.name) for config in view.all(Config)}
    return sum(is_own(team, item.name) for item in missing)


def default_limits(team: TeamSpec, services: Sequence[ServiceSpec]) -> Mapping[str, TaskLimits]:
    """Return the limits that services get from the team, by the names of those that get any."""
    found = {spec.name: _added_limits(team, spec.task) for spec in services}
    return {name: limits for name, limits in found.items() if limits != TaskLimits()}


def _added_limits(team: TeamSpec, spec: TaskSpec) -> TaskLimits:
    own = (spec.resources or ResourceRequirements()).limits or Resources()
    applied = limits_of(team, spec)
    stated = spec.log_driver or LogDriver()
    log = LogDriver(stated.name or UNROTATED_DRIVER, stated.options)
    return TaskLimits(
        nano_cpus=0 if own.nano_cpus else applied.nano_cpus,
        memory_bytes=0 if own.memory_bytes else applied.memory_bytes,
        pids=0 if own.pids else applied.pids,
        log_bytes=0 if with_limit(log, team.limits.log_bytes) == log else team.limits.log_bytes,
    )
