"""Reads and changes the router's settings."""

from core.errors import FailedPrecondition
from core.settings.routes import SINCE
from pyswarm.client.connection import Client, Json

ROUTER = "/pyswarm/router"


def read_router(client: Client) -> Json:
    """Return the router. Raises FailedPrecondition if the daemon's version has none."""
    if client.feature_level() < SINCE:
        raise FailedPrecondition("the daemon's version of pyswarm has no router: update pyswarm on the managers")
    return client.get(ROUTER)


def update_router(client: Client, changes: Json) -> Json:
    """Change the settings that `changes` names, and return the router."""
    return client.post(f"{ROUTER}/update", changes)
