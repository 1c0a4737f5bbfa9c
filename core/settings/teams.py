"""Roles, and the rule by which a team owns objects: their names begin with one of its stacks."""

import re
from enum import IntEnum

from core.errors import InvalidArgument
from core.model import TeamSpec
from core.settings.label_families import quoted

SINCE = 6
"""The first feature level with teams, users and the gateway."""
_NAME = re.compile(r"(?=.{1,40}\Z)(?!cache\Z|pyswarm)[a-z0-9]+(?:-[a-z0-9]+)*", re.DOTALL)
_STACK = re.compile(r"[^_./]*")
NAME_RULE = "use up to 40 lower-case letters, digits and single hyphens, and neither `cache` nor `pyswarm...`"


class Access(IntEnum):
    """A role. Each has the rights of those before it."""

    NONE = 0
    VIEWER = 1
    DEPLOYER = 2
    ADMIN = 3

    def __str__(self) -> str:
        return self.name.lower()


def parse_grant(text: str) -> tuple[Access, str]:
    """Return the role and the team's name, which is empty for `admin`. Raises InvalidArgument."""
    role, _, team = text.partition(":")
    if text == "admin":
        return Access.ADMIN, ""
    if role in ("viewer", "deployer") and team:
        return Access[role.upper()], team
    raise InvalidArgument(f"invalid grant {quoted(text)}: write viewer:TEAM, deployer:TEAM or admin")


def is_team_name(name: str) -> bool:
    """Return whether a team, or one of its stacks, can have this name."""
    return _NAME.fullmatch(name) is not None


def stack_of(name: str) -> str:
    """Return the stack to which an object with this name belongs: `shop` for `shop_db`, `shop.data` and `Shop/web`."""
    found = _STACK.match(name)
    assert found is not None
    return found[0].lower()


def owns(team: TeamSpec, stack: str) -> bool:
    """Return whether the team owns this stack."""
    matches = (stack.startswith(item[:-1]) if item.endswith("*") else stack == item for item in team.stacks)
    return any(matches) and is_team_name(stack)
