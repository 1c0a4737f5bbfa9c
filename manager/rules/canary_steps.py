"""Says whether a step of a canary update has passed, and what it waits for."""

from core.model import Service, Trial
from core.settings.canary import MIN_REQUESTS, Canary
from core.settings.service import settings_of
from manager.rules.tasks import replicas_of


def has_passed_step(status: Trial, settings: Canary, now: int) -> bool:
    return _is_over(status, settings, now) and (not status.share or status.requests >= MIN_REQUESTS)


def awaited(service: Service, now: int) -> str:
    """Return what the service's canary waits for besides the end of its interval; empty if there is nothing."""
    status, settings = service.trial, settings_of(service.spec).canary if service.trial else None
    if status is None or settings is None or not status.step_started_at or not replicas_of(service):
        return ""
    return awaited_in_step(service.spec.name, status, settings, now)


def awaited_in_step(name: str, status: Trial, settings: Canary, now: int) -> str:
    if settings.is_manual and status.step + 1 == len(settings.steps):
        return f"`pyswarm service promote {name}`"
    if _is_over(status, settings, now) and not has_passed_step(status, settings, now):
        return f"{MIN_REQUESTS} responses, or for `pyswarm service promote {name}`"
    return ""


def _is_over(status: Trial, settings: Canary, now: int) -> bool:
    return 0 < status.step_started_at <= now - settings.interval
