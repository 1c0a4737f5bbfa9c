"""What a user may do."""

from collections.abc import Iterator
from dataclasses import dataclass

from core.model import Team, TeamSpec, User
from core.settings.teams import Access, covers, matches_pattern, owns, parse_grant, port_range, stack_of
from manager.state.store import View


@dataclass(frozen=True, slots=True)
class Rights:
    is_admin: bool = False
    teams: tuple[tuple[TeamSpec, Access], ...] = ()

    @property
    def highest(self) -> Access:
        """The user's highest role in any team."""
        if self.is_admin:
            return Access.ADMIN
        return max((role for _, role in self.teams), default=Access.NONE)

    def role_for(self, name: str) -> Access:
        """Return the user's role for the stack, or the object of a stack, with this name."""
        if self.is_admin:
            return Access.ADMIN
        stack = stack_of(name)
        return max((role for team, role in self.teams if owns(team, stack)), default=Access.NONE)

    def at_least(self, least: Access) -> Rights:
        """Return the rights without the teams in which the user has a lower role."""
        teams = tuple((team, role) for team, role in self.teams if role >= least)
        return Rights(self.is_admin, teams)


def rights_of(view: View, user: User) -> Rights:
    is_admin = False
    teams = []
    for grant in user.spec.grants:
        role, team_name = parse_grant(grant)
        if role is Access.ADMIN:
            is_admin = True
        elif team := view.named(Team, team_name):
            teams.append((team.spec, role))
    return Rights(is_admin, tuple(teams))


def losses(before: Rights, after: Rights) -> Iterator[str]:
    """Yield a text for each right that only `before` has. Quotas, default limits and constraints are not rights."""
    if after.is_admin or after == before:
        return
    if before.is_admin:
        yield "you are no longer an admin"
    for team, role in before.teams:
        present = next((other for other, _ in after.at_least(role).teams if other.name == team.name), None)
        if present is None:
            yield f"you are no longer a {role} of team {team.name}"
        else:
            yield from (f"team {team.name} has lost {what}" for what in _withdrawn(team, present))


def _withdrawn(before: TeamSpec, after: TeamSpec) -> Iterator[str]:
    for stack in before.stacks:
        if not any(matches_pattern(pattern, stack) for pattern in after.stacks):
            yield f"the stack {stack}"
    for domain in before.domains:
        if not any(covers(other, domain) for other in after.domains):
            yield f"the domain {domain}"
    open_ports = {port for text in after.ports for port in port_range(text)}
    for text in before.ports:
        if not open_ports.issuperset(port_range(text)):
            yield f"the ports {text}"
    for exception in before.allow:
        if exception not in after.allow:
            yield f"the exception {exception}"
