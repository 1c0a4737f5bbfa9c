"""Describes routes for the commands and the dashboard."""

from pyswarm.common import api


def options_text(route: api.Route) -> str:
    """Return the keys with which the route changes or limits requests and responses, such as `strip,compress`."""
    return ",".join(
        key.lower() for key in ("Strip", "Headers", "Compress", "Page", "Password", "Rate") if route.get(key)
    )
