"""The events that both sides meet, in their order. The values are their names in the manual."""

import time
from enum import StrEnum

from tests.e2e.beside_compose.sides import Side


class Event(StrEnum):
    FIRST_START = "first start"
    NO_CHANGE = "no change"
    OTHER_SERVICE = "other service"
    NEW_VARIABLE = "new variable"
    NEW_IMAGE = "new image"
    RESTART = "restart"
    CRASH = "crash"
    ENGINE_RESTART = "engine restart"
    REBOOT = "reboot"
    REPAIR = "repair"


def cause(event: Event, side: Side) -> bool:
    """Cause the event, and wait until the side has dealt with it. Return false if its command has failed."""
    print(f"== {event}, at {time.strftime('%X')}")
    succeeded = True
    match event:
        case Event.FIRST_START | Event.NO_CHANGE | Event.REPAIR:
            succeeded = side.deploy()
        case Event.OTHER_SERVICE:
            succeeded = side.deploy(OTHER_SETTING="2")
        case Event.NEW_VARIABLE:
            succeeded = side.deploy(SETTING="2")
        case Event.NEW_IMAGE:
            succeeded = side.deploy(VERSION="2")
        case Event.RESTART:
            succeeded = side.restart()
        case Event.CRASH:
            side.engine.crash_containers()
        case Event.ENGINE_RESTART:
            side.engine.restart()
        case Event.REBOOT:
            side.reboot()
    side.settle()
    return succeeded
