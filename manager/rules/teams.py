"""Finds the team that owns an object, what applies to its tasks, and the gateway's settings."""

import re
from collections.abc import Iterable
from dataclasses import replace

from core.docker.images import registry_of
from core.model import Gateway, Node, ResourceRequirements, ServiceSpec, Task, Team, TeamSpec
from core.settings.labels import SUBPATH_VOLUMES, TEAM, UNNAMED_VOLUMES
from core.settings.teams import is_own, limits_of, owns, stack_of
from manager.rules.constraints import matches, parse_constraints
from manager.state.store import View


def team_of(view: View, name: str) -> Team | None:
    """Return the team that owns the stack, or the object of a stack, with this name."""
    return next((team for team in view.all(Team) if owns(team.spec, stack_of(name))), None)


def gateway_of(view: View) -> Gateway | None:
    """Return the gateway if it is enabled."""
    return next(iter(view.all(Gateway)), None)


def suits_team(team: TeamSpec, node: Node) -> bool:
    return matches(parse_constraints(team.constraints), node)


def is_open_to(view: View, name: str, node: Node) -> bool:
    """Return whether the node satisfies the constraints of the team, if any, that owns the object with this name."""
    return (team := team_of(view, name)) is None or suits_team(team.spec, node)


def confined(view: View, task: Task) -> Task:
    """Return the task as its node gets it: a team's task has the team's default limits, and drops NET_RAW.

    Only the message has these values. So stored specs compare as before, and nodes of any version apply them.
    """
    if (team := team_of(view, task.service_name)) is None:
        return task
    spec = task.spec
    own = spec.container
    resources = replace(spec.resources or ResourceRequirements(), limits=limits_of(team.spec, spec))
    # A container inherits its image's labels, and these lists would let the node use or delete other volumes.
    labels = {**own.labels, UNNAMED_VOLUMES: "", SUBPATH_VOLUMES: "", TEAM: team.spec.name}
    container = replace(own, cap_drop=(*own.cap_drop, "CAP_NET_RAW"), labels=frozendict(labels))
    spec = replace(spec, container=container, resources=resources)
    return replace(task, spec=spec, log_limit=team.spec.limits.log_bytes or task.log_limit)


def shared_networks(view: View, name: str, network_ids: Iterable[str]) -> set[str]:
    """Return those of the networks that the service with this name shares with others than its team."""
    if (team := team_of(view, name)) is None:
        return set()
    allowed = {item for other in view.all(Team) for item in other.spec.allow}
    names = {network.id: network.spec.name for network in map(view.network, network_ids) if network is not None}
    return {key for key, text in names.items() if not is_own(team.spec, text) or f"network:{text}" in allowed}


def keeps_credentials(view: View | None, spec: ServiceSpec, former: ServiceSpec) -> bool:
    """Return whether the registry's credentials of `former` may be used for the image of `spec`.

    Another registry must not receive them. In a team, they may be an admin's, which also open other repositories.
    """
    image = spec.task.container.image
    former_image = former.task.container.image
    if view is not None and team_of(view, spec.name) is not None:
        return _without_tag_and_digest(image) == _without_tag_and_digest(former_image)
    return registry_of(image) == registry_of(former_image)


def _without_tag_and_digest(image: str) -> str:
    return re.sub(r"(:[^:/@]*)?(@.*)?\Z", "", image, count=1)


def shown_beside(view: View, owner: str, name: str) -> str:
    """Return a service's name for an error about the object `owner`. A team does not learn the names of others."""
    team = team_of(view, owner)
    return name if team is None or is_own(team.spec, name) else "(outside the team)"
