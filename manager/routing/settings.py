"""Reads and changes the cluster's one `Router` object, and finds the router's service."""

from typing import Any

from core.model import Router, Service
from core.settings.routes import ROUTER_NAME, is_router
from core.settings.service import settings_of
from manager.state.store import Transaction, View
from manager.state.store.fast_replace import changed

ROUTER_ID = "router"
_DEFAULT = Router(ROUTER_ID)


def router_of(view: View) -> Router:
    """Return the stored router, or one with the default settings if none is stored yet."""
    return view.get(Router, ROUTER_ID) or _DEFAULT


def change_router(tx: Transaction, **values: Any) -> None:
    """Set fields of the router, and store it if it is new."""
    if (router := tx.get(Router, ROUTER_ID)) is None:
        tx.create(changed(_DEFAULT, **values))
    else:
        tx.change(router, **values)


def router_service(view: View) -> Service | None:
    service = view.service_by_name(ROUTER_NAME)
    return service if service is not None and is_router(service.spec.task) else None


def routed_service(view: View) -> Service | None:
    """Return one of the services that have routes, if any. This may read all services."""
    return next((service for service in view.services() if settings_of(service.spec).routes), None)
