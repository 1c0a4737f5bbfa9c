"""What a user may do."""

from dataclasses import dataclass

from core.model import Team, TeamSpec, User
from core.settings.teams import Access, owns, parse_grant, stack_of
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

    def at_least(self, least: Access) -> "Rights":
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
