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
        return Access.ADMIN if self.is_admin else max((role for _, role in self.teams), default=Access.NONE)

    def role_for(self, name: str) -> Access:
        """Return the user's role for the stack, or the object of a stack, with this name."""
        if self.is_admin:
            return Access.ADMIN
        stack = stack_of(name)
        return max((role for team, role in self.teams if owns(team, stack)), default=Access.NONE)

    def at_least(self, least: Access) -> "Rights":
        """Return the rights without the teams in which the user has a lower role."""
        return Rights(self.is_admin, tuple(item for item in self.teams if item[1] >= least))


def rights_of(view: View, user: User) -> Rights:
    grants = [parse_grant(grant) for grant in user.spec.grants]
    teams = tuple((team.spec, role) for role, name in grants if name and (team := view.named(Team, name)))
    return Rights(any(role is Access.ADMIN for role, _ in grants), teams)
