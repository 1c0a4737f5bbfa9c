"""Reads from the leader what the routers have reported."""

from collections.abc import Iterable
from contextlib import suppress

from core.errors import FailedPrecondition
from core.model import Service
from core.model.traffic import NO_REPORTS, RoutingStatus
from core.settings.service import settings_of
from manager.control import ControlApi


async def routing_of(control: ControlApi, services: Iterable[Service]) -> RoutingStatus:
    """Return the status of the services' routes. It is empty if the leader's version has no routes."""
    if ids := [service.id for service in services if settings_of(service.spec).routes]:
        with suppress(FailedPrecondition):
            return await control.routing_status(ids)
    return NO_REPORTS
