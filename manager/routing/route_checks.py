"""Checks the routes of services, for one change and for all services of a stack."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.errors import InvalidArgument, ResourceExhausted, ServiceRefused
from core.ids import IdSource
from core.model import Protocol, Secret, SecretSpec, Service, ServiceSpec
from core.model.routes import Route
from core.settings.routes import MAX_CLUSTER_ROUTES, route_fields, routes_of, with_routes
from core.settings.service import settings_of
from manager.routing.certificates.secret_checks import check_own_certificates, uses_of
from manager.routing.exposure import check_open_ports
from manager.routing.pages import check_pages
from manager.routing.passwords import password_lines
from manager.routing.ports import check_new_ports
from manager.routing.router_commands import check_router_can_run
from manager.rules.route_owners import new_routes, route_conflict
from manager.rules.teams import team_of
from manager.state.store import Transaction, View


class SpecChange(NamedTuple):
    spec: ServiceSpec
    former: ServiceSpec | None = None


def with_route_ports(spec: ServiceSpec, former: ServiceSpec | None = None) -> ServiceSpec:
    """Return `spec` with a port in each route. Raises InvalidArgument for a malformed route.

    Labels that `former` has too are not checked, because a wrong stored label must not prevent updates.
    """
    if not route_fields(spec.labels):
        return spec
    ports = spec.endpoint.ports if spec.endpoint else ()
    labels = with_routes(spec.labels, (), [port.target_port for port in ports if port.protocol is Protocol.TCP])
    stored = route_fields(former.labels) if former is not None else {}
    routes_of(labels, {name for name, fields in route_fields(labels).items() if fields == stored.get(name)})
    return replace(spec, labels=frozendict(labels))


def check_routes(view: View, changes: Sequence[SpecChange], now: int, with_stack: bool = False) -> None:
    """Raise an error if a service cannot have its routes. `view` already contains the changes.

    For `with_stack`, see `route_conflict`.
    """
    _check_without_pages(view, changes, now, with_stack)
    check_pages(view, (route for spec, former in changes for route in new_routes(spec, former)))


def _check_without_pages(view: View, changes: Sequence[SpecChange], now: int, with_stack: bool = False) -> None:
    added: list[Route] = []
    for spec, former in changes:
        routes = new_routes(spec, former)
        if routes or (former and former.task.node_networks != spec.task.node_networks and settings_of(spec).routes):
            _check_reachable(spec)
        if reason := route_conflict(view, spec, former, with_stack):
            raise ServiceRefused(spec.name, reason)
        added += routes
    if added:
        _check_cluster(view, added, now)
    if not with_stack:  # within a deployment, a port may pass between the router and a service in any order
        if added:
            check_router_can_run(view, hides_names=team_of(view, changes[0].spec.name) is not None)
        for spec, former in changes:
            check_new_ports(view, spec, former)
            check_open_ports(spec, former)  # not for a release's steps, so that nothing stops a revert


def check_stack_routes(
    tx: Transaction,
    specs: Sequence[ServiceSpec],
    removed: Collection[str],
    secrets: Sequence[SecretSpec],
    ids: IdSource,
    now: int,
) -> None:
    """Raise the error that the routes would have after a whole deployment. `tx` belongs to a copy of the store.

    The deployment stores `specs` and `secrets`, and removes the services with the names in `removed`.
    """
    for name in removed:
        if service := tx.service_by_name(name):
            tx.delete(Service, service.id)
    rotated = []
    for item in secrets:
        secret = tx.secret_by_name(item.name)
        if secret and secret.spec.data != item.data:
            rotated.append(item.name)
        if secret:
            tx.update(replace(secret, spec=item))
        else:
            tx.create(Secret(ids(), spec=item))
    changes = []
    for wanted in specs:
        service = tx.service_by_name(wanted.name)
        former = service.spec if service else None
        try:
            spec = with_route_ports(wanted, former)
        except InvalidArgument as error:
            raise ServiceRefused(wanted.name, error.message) from None
        check_open_ports(spec)  # also those that the service has already
        if service:
            tx.delete(Service, service.id)  # also releases its published ports
        tx.create(Service(ids(), spec=spec))
        changes.append(SpecChange(spec, former))
    _check_without_pages(tx, changes, now)  # the copy lacks the new configs, which the client has checked
    check_own_certificates(tx, [route for _, route in uses_of(tx, rotated)], now)


def _check_reachable(spec: ServiceSpec) -> None:
    if spec.mode.is_job:
        raise ServiceRefused(spec.name, "a job cannot have routes: use a replicated service")
    if "host" in spec.task.node_networks:
        raise ServiceRefused(
            spec.name, "the router cannot reach a service on the network 'host': leave out the routes or the network"
        )


def _check_cluster(view: View, added: Sequence[Route], now: int) -> None:
    """Raise an error if the cluster cannot serve the new or changed routes in `added`."""
    total = sum(len(route.hosts) for service in view.services() for route in settings_of(service.spec).routes)
    if total > MAX_CLUSTER_ROUTES:
        raise ResourceExhausted(
            f"a cluster can have at most {MAX_CLUSTER_ROUTES} routes and redirects, not {total}: remove some, or use "
            "a wildcard such as *.example.com"
        )
    check_own_certificates(view, added, now)
    for name in sorted({route.password for route in added if route.password}):
        password_lines(view, name)
