"""Reads and changes the router's settings."""

from collections.abc import Mapping

from pyswarm.client.connection import ApiPath, Client
from pyswarm.common import api

ROUTER = ApiPath[api.Router]("/pyswarm/router")


def read_router(client: Client) -> api.Router:
    return client.get(ROUTER)


def update_router(client: Client, changes: Mapping[str, object]) -> api.Router:
    """Change the settings that `changes` names, and return the router."""
    return client.post(ApiPath[api.Router](f"{ROUTER}/update"), changes)
