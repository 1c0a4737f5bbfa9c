"""The names that Docker's API uses for members of the model's enumerations."""

from collections.abc import Iterable
from enum import IntEnum

from core.model import (
    Availability,
    DependencyCondition,
    EndpointMode,
    FailureAction,
    MountType,
    Protocol,
    PublishMode,
    RestartCondition,
    Role,
    UpdateOrder,
)


def api_name(member: IntEnum) -> str:
    """Return the name that Docker's API uses for `member`, such as `start-first` for START_FIRST."""
    return member.name.lower().replace("_", "-")


def _by_name[E: IntEnum](members: Iterable[E]) -> dict[str, E]:
    return {api_name(member): member for member in members}


AVAILABILITIES = _by_name(Availability)
ROLES = _by_name(Role)
MOUNT_TYPES = _by_name(MountType)
PUBLISH_MODES = _by_name(PublishMode)
RESTART_CONDITIONS = _by_name(RestartCondition)
UPDATE_ORDERS = _by_name(UpdateOrder)
PROTOCOLS = _by_name(Protocol)
ENDPOINT_MODES = _by_name(EndpointMode)
FAILURE_ACTIONS = _by_name(FailureAction)
DEPENDENCY_CONDITIONS = {member.name.lower(): member for member in DependencyCondition}
"""Maps the names in compose files to the conditions."""
