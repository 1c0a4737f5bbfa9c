"""Reads and changes the router's settings."""

from collections.abc import Mapping

from core.errors import FailedPrecondition
from core.levels import LEVEL_0_3
from pyswarm.client.connection import ApiPath, Client
from pyswarm.common import api

ROUTER = ApiPath[api.Router]("/pyswarm/router")


def read_router(client: Client) -> api.Router:
    """Return the router. Raises FailedPrecondition if the daemon's version has none."""
    if client.feature_level() < LEVEL_0_3:
        raise FailedPrecondition("the daemon's version of pyswarm has no router: update pyswarm on the managers")
    return client.get(ROUTER)


def update_router(client: Client, changes: Mapping[str, object]) -> api.Router:
    """Change the settings that `changes` names, and return the router."""
    return client.post(ApiPath[api.Router](f"{ROUTER}/update"), changes)
