"""Reads and changes the cluster's one `Router` object."""

from typing import Any

from core.model import Router
from manager.store import Transaction, View
from manager.store.fast_replace import changed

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
