"""Reads and changes the cluster's one `Router` object, and finds the router's service."""

from typing import Any

from core.model import Router, Service
from core.settings.acme import has_consent, uses_dns_challenge
from core.settings.routes import ROUTER_NAME, is_internal, is_router
from core.settings.service import settings_of
from manager.rules.teams import gateway_of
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


def router_user(view: View) -> str:
    """Return what needs the router, such as `service web`; empty if nothing does. This may read all services."""
    users = (f"service {service.spec.name}" for service in view.services() if settings_of(service.spec).routes)
    return next(users, "the gateway" if validates_gateway(view) else "")


def validates_gateway(view: View) -> bool:
    """Return whether the router must respond to the ACME challenges for the gateway's host name."""
    gateway, acme = gateway_of(view), router_of(view).spec.acme
    if gateway is None or is_internal(gateway.spec.host):
        return False
    return has_consent(acme) and not uses_dns_challenge(acme, gateway.spec.host)
