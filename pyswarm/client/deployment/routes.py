"""Checks the routes of a whole stack before a deployment changes anything."""

from collections.abc import Iterable, Sequence

from core.settings.routes import route_fields, valid_routes
from pyswarm.client.connection import Client
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.reads import Read
from pyswarm.common import api


def has_routes(specs: Iterable[api.ServiceSpec]) -> bool:
    return any(valid_routes(spec.get("Labels") or {}) for spec in specs)


def check_routes(
    client: Client, specs: Sequence[api.ServiceSpec], removed: Sequence[str], secrets: Sequence[api.SecretSpec]
) -> None:
    """Raise ApiError if the cluster would refuse a route after it has stored `specs` and `secrets`.

    `removed` has the names of the services that the change removes.
    """
    for read in route_reads(specs, removed, secrets):
        client.ask(read)


def route_reads(
    specs: Sequence[api.ServiceSpec], removed: Sequence[str], secrets: Sequence[api.SecretSpec]
) -> list[Read[object]]:
    """Return the request of `check_routes`; none if the specs have no routes."""
    if not any(route_fields(spec.get("Labels") or {}) for spec in specs):
        return []
    used = {name for spec in specs for route in valid_routes(spec.get("Labels") or {}) for name in route.all_secrets}
    body = {"Services": specs, "Removed": removed, "Secrets": [item for item in secrets if item["Name"] in used]}
    return [Read("/pyswarm/routes/check", body=body)]


def removed_routes(current: Iterable[api.ServiceSpec], desired: Iterable[api.ServiceSpec]) -> dict[str, str]:
    """Return the routes that only the `current` specs have. The result maps each host and path to a service's name."""
    kept = _owners(desired)
    return {key: name for key, name in _owners(current).items() if key not in kept}


def former_owner(current: Iterable[api.ServiceSpec], desired: Iterable[api.ServiceSpec]) -> str:
    """Return the name of one of the `current` specs that has a route of the `desired` ones; empty if none has."""
    wanted = _owners(desired)
    return next((name for key, name in _owners(current).items() if key in wanted), "")


def report_removed_routes(
    current: Iterable[api.ServiceSpec], desired: Iterable[api.ServiceSpec], reporter: Reporter
) -> None:
    """Report the routes that a stack loses. A route that moves to another service is not lost."""
    for key, name in removed_routes(current, desired).items():
        reporter.info(f"Removing route {key} of service {name}")


def _owners(specs: Iterable[api.ServiceSpec]) -> dict[str, str]:
    return {route.key: spec["Name"] for spec in specs for route in valid_routes(spec.get("Labels") or {})}
