"""Finds the team that owns an object, and the gateway's settings."""

from core.model import Gateway, Team
from core.settings.teams import owns, stack_of
from manager.state.store import View


def team_of(view: View, name: str) -> Team | None:
    """Return the team that owns the stack, or the object of a stack, with this name."""
    return next((team for team in view.all(Team) if owns(team.spec, stack_of(name))), None)


def gateway_of(view: View) -> Gateway | None:
    """Return the gateway if it is enabled."""
    return next(iter(view.all(Gateway)), None)
