"""Checks the creation, change and removal of teams."""

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Team, TeamSpec, User
from core.settings.teams import NAME_RULE, is_team_name, parse_grant
from manager.state.store import View


def check_spec(view: View, spec: TeamSpec) -> None:
    """Raise an error if the cluster cannot have this team, which may replace the one with its name."""
    if not is_team_name(spec.name):
        raise InvalidArgument(f"invalid team name: {NAME_RULE}")


def check_unused(view: View, team: Team) -> None:
    """Raise FailedPrecondition while users have roles in the team. They would get those of a later team."""
    users = [
        user.spec.name
        for user in view.all(User)
        if any(parse_grant(grant)[1] == team.spec.name for grant in user.spec.grants)
    ]
    if users:
        raise FailedPrecondition(
            f"{', '.join(sorted(users))} still have roles in {team.spec.name}: take them with `pyswarm user update`, "
            "or remove the users"
        )
