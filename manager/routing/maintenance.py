"""Starts and ends the maintenance of a stack's routes. It is no part of a spec, so no release changes it."""

from collections.abc import Sequence

from core.errors import FailedPrecondition, NotFound
from core.model import Service
from core.model.routes import Maintenance
from core.settings.labels import STACK
from core.settings.routes import parse_field
from core.settings.service import settings_of
from manager.routing.settings import change_router, router_of
from manager.rules.releases import services_of
from manager.state.store import Transaction, View

MAX_NETWORKS = 5_000
"""Of all stacks together, because they share one stored object."""


def maintenance_of(view: View, service: Service) -> Maintenance | None:
    stack = service.spec.labels.get(STACK)
    return next((item for item in router_of(view).maintenance if item.stack == stack), None)


def start_maintenance(tx: Transaction, stack: str, allow: Sequence[str], by: str, now: int) -> None:
    """Start the maintenance, or replace its allowed networks. Raises FailedPrecondition if it would have no effect."""
    networks = parse_field("allow", ",".join(allow)) if allow else ()
    services = _services(tx, stack)
    if not any(settings_of(service.spec).routes for service in services):
        raise FailedPrecondition(
            f"stack {stack} has no routes, and maintenance does not close published ports: scale its services to 0"
        )
    others = _of_other_stacks(tx, stack)
    if len(networks) + sum(len(item.allow) for item in others) > MAX_NETWORKS:
        raise FailedPrecondition(f"all stacks in maintenance can allow {MAX_NETWORKS} networks together: allow fewer")
    earlier = maintenance_of(tx, services[0])
    started = Maintenance(stack, networks, by, earlier.started_at if earlier else now)
    _store(tx, [*others, started])


def end_maintenance(tx: Transaction, stack: str) -> None:
    """End the maintenance, if there is one. Raises NotFound for an unknown stack."""
    _services(tx, stack)
    _store(tx, _of_other_stacks(tx, stack))


def end_for_removed_stacks(tx: Transaction) -> None:
    _store(tx, [item for item in router_of(tx).maintenance if services_of(tx, item.stack)])


def _services(view: View, stack: str) -> list[Service]:
    services = list(services_of(view, stack).values())
    if not services:
        raise NotFound(f"nothing found in stack: {stack}")
    return services


def _of_other_stacks(view: View, stack: str) -> list[Maintenance]:
    return [item for item in router_of(view).maintenance if item.stack != stack]


def _store(tx: Transaction, items: Sequence[Maintenance]) -> None:
    if tuple(items) != router_of(tx).maintenance:
        change_router(tx, maintenance=tuple(items))
