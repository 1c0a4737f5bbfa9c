"""Reads from the leader what the autoscaler has measured and decided."""

from collections.abc import Iterable
from contextlib import suppress

from core.errors import FailedPrecondition
from core.model import Service
from core.model.autoscale import AutoscaleStatus
from core.settings.autoscale import LABEL
from manager.control import ControlApi


async def autoscaling_of(control: ControlApi, services: Iterable[Service]) -> list[AutoscaleStatus]:
    """Return the decisions about the services. There are none if the leader's version has no autoscaler."""
    if ids := [service.id for service in services if LABEL in service.spec.labels]:
        with suppress(FailedPrecondition):
            return await control.autoscale_status(ids)
    return []
