"""Finds whether routes answer, and why not."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache, cached_property

from core.errors import InvalidArgument
from core.model import NodeState, Service, ServiceMode, Task, TaskState
from core.model.router_messages import RouteServer
from core.model.routes import Route
from core.model.traffic import RouteStatus, RoutingStatus
from core.settings.routes import OFF, ROUTER_NAME, hold_text, routes_of, tls_of
from core.settings.service import settings_of
from core.words import pluralize
from manager.diagnosis.nodes import unserved_router_ports
from manager.diagnosis.releases import since_release, suspected_release
from manager.diagnosis.requests import of_failing_requests, of_outlier
from manager.diagnosis.service import of_service
from manager.finding import (
    START_TIME,
    Code,
    Finding,
    Severity,
    Subject,
    SubjectKind,
    about,
    in_order,
    roughly,
    subject_of,
)
from manager.routing.certificates.choice import certificate_for
from manager.routing.certificates.findings import of_certificate
from manager.routing.claims import RouteClaims
from manager.routing.holds import is_held
from manager.routing.maintenance import maintenance_of
from manager.routing.passwords import password_lines
from manager.routing.router_keeper import MAKING_IMAGE, failed_upgrade, problem_of
from manager.routing.servers import ServiceServers
from manager.routing.settings import router_of, router_service
from manager.routing.traffic import LONGEST_LATEST
from manager.rules.conditions import RUNS, condition_of
from manager.rules.nodes import hostname_of
from manager.rules.stopped import is_stopped
from manager.rules.tasks import is_dirty, is_live, replicas_of
from manager.rules.teams import team_of
from manager.state.store import View


def url_of(view: View, route: Route) -> str:
    """Return the route's URL at the router's published ports."""
    settings = router_of(view).spec
    if settings.tls and route.tls != OFF:
        scheme, port, usual = "https", settings.https_port, 443
    else:
        scheme, port, usual = "http", settings.http_port, 80
    return f"{scheme}://{route.host}{'' if port == usual else f':{port}'}{route.path}"


def answers(findings: Iterable[Finding]) -> bool:
    """Return whether the findings about a route say that it answers."""
    return any((item.code, item.severity) == (Code.ROUTE, Severity.NOTE) for item in findings)


class RouteCheck:
    """Computes once what several routes have in common. `view` must not change while an instance is in use."""

    def __init__(self, view: View, routing: RoutingStatus, now: int) -> None:
        self._view = view
        self._now = now
        self._pending = frozenset(routing.pending)
        self._statuses = {(item.service_id, item.route_key): item for item in routing.routes}
        self._claims = RouteClaims()
        self._claimed: set[str] = set()
        """The host names and the ids of the services that `_claims` has."""

    def of_service(self, service: Service) -> list[Finding]:
        """Return the findings about all routes of a service. A finding that routes share names only the first."""
        unique: dict[str, Finding] = {}
        for findings in (list(_malformed(service)), *(found for _, found in self.of_routes(service))):
            for finding in findings:
                unique.setdefault(finding.message, finding)
        return about(subject_of(service), unique.values())

    def of_routes(self, service: Service) -> Iterator[tuple[Route, list[Finding]]]:
        """Yield each route with at least one finding, the most severe first. See also `answers`."""
        view, routes = self._view, settings_of(service.spec).routes
        if not routes:
            return
        tasks = sorted(view.tasks_of_service(service.id), key=lambda task: (is_dirty(view, task, service), task.slot))
        known = ServiceServers(routes)
        servers = [(task, known.servers[task.id]) for task in tasks if known.update(view, service, task.id)]
        served = self._served(service, routes)
        holds = not servers and is_held(view, service)
        without_servers = cache(lambda hold: _without_servers(view, service, hold, self._now))
        for route in routes:
            url = url_of(view, route)
            if route not in served:
                found = [self._taken(service, route, url)]
            else:
                found = [*self._router_for(service), *self._ack_errors(service, route), *self._certificates(route)]
                found += self._password(route, url)
                found += self._maintenance(service)
                if own := [(task, server) for task, server in servers if server.port_for(route)]:
                    found += self._of_servers(service, route, url, own, tuple(found))
                else:
                    found.append(without_servers(route.hold if holds else 0))
            subject = Subject(SubjectKind.ROUTE, route.key)
            yield route, in_order(replace(finding, route=route, url=url, subject=subject) for finding in found)

    def _router_for(self, service: Service) -> list[Finding]:
        """Hide the reasons from teams, because they can name other services."""
        if team_of(self._view, service.spec.name) is None:
            return self._router
        hidden = "the router has a problem: an admin sees it with `pyswarm router inspect` and `pyswarm explain`"
        return [
            replace(item, message=hidden, remedy="", command="") if item.is_problem else item for item in self._router
        ]

    @cached_property
    def _router(self) -> list[Finding]:
        return list(of_router(self._view, self._now))

    def _maintenance(self, service: Service) -> Iterator[Finding]:
        maintenance = maintenance_of(self._view, service)
        if maintenance is None:
            return
        age = roughly(self._now - maintenance.started_at)
        clients = f"clients outside {', '.join(maintenance.allow)}" if maintenance.allow else "all clients"
        message = f"stack {maintenance.stack} has been in maintenance for {age} ({maintenance.by}): {clients} get 503"
        command = f"pyswarm maintenance off {maintenance.stack}"
        yield Finding(Code.MAINTENANCE, Severity.WARNING, message, "to end it", command=command)

    def _password(self, route: Route, url: str) -> Iterator[Finding]:
        try:
            if route.password:
                password_lines(self._view, route.password)
        except InvalidArgument as error:
            yield Finding(Code.ROUTE_USERS, Severity.ERROR, f"{url} accepts no one: {error.message}")

    @cached_property
    def _errors(self) -> dict[str, tuple[str, str]]:
        """Maps the ids in the routers' errors to one node's name and its error."""
        nodes = (node for node in self._view.nodes() if node.status.state is not NodeState.DOWN)
        return {error.id: (hostname_of(node), error.message) for node in nodes for error in node.route_errors}

    def _ack_errors(self, service: Service, route: Route) -> Iterator[Finding]:
        subjects = {"": "its configuration", service.id: f"the routes of {service.spec.name}"}
        for host in route.hosts if self._errors else ():
            if certificate_id := certificate_for(self._view, host, tls_of(route, host)).id:
                subjects[certificate_id] = f"the certificate for {host}"
        for key, subject in subjects.items():
            if key in self._errors:
                node, error = self._errors[key]
                message = f"the router on {node} cannot apply {subject}: {error}"
                yield Finding(
                    Code.ROUTER, Severity.ERROR, message, "its log", command=f"pyswarm service logs {ROUTER_NAME}"
                )

    def _certificates(self, route: Route) -> Iterator[Finding]:
        for host in route.hosts if router_of(self._view).spec.tls and route.tls != OFF else ():
            choice = certificate_for(self._view, host, tls_of(route, host))
            yield from of_certificate(choice, host, host != route.host, self._now)

    def _of_servers(
        self,
        service: Service,
        route: Route,
        url: str,
        servers: Sequence[tuple[Task, RouteServer]],
        others: Sequence[Finding],
    ) -> Iterator[Finding]:
        """Yield which tasks refuse connections, and the conclusion unless it follows from the `others`."""
        status = self._statuses.get((service.id, route.key), RouteStatus(service.id, route.key))
        ids = status.refusing
        refusing = [(task, server.port_for(route)) for task, server in servers if task.id in ids]
        working = [(task, server.port_for(route)) for task, server in servers if task.id not in ids]
        if refusing:
            task, port = refusing[0]
            tasks = f"{len(refusing)} of {len(servers)} {pluralize(len(servers), 'task')}"
            yield Finding(
                Code.NOT_LISTENING,
                Severity.WARNING if working else Severity.ERROR,
                f"{url} leads to port {port}, but the routers cannot connect to it in {tasks}",
                "check that the program listens on this port, at 0.0.0.0",
                task,
                is_undecided=self._now - task.meta.updated_at < START_TIME,
                port=port,
            )
        yield from (of_outlier(self._view, task) for task, _ in working if task.id in status.outliers)
        if not working or any(item.severity is Severity.ERROR or item.is_undecided for item in others):
            return
        if service.id in self._pending:
            message = f"the routers have not applied the last change of {service.spec.name} yet"
            yield Finding(Code.ROUTE, Severity.PROGRESS, message, is_undecided=True)
        else:
            task, port = working[0]
            message = f"{url} leads to port {port} of {len(working)} {pluralize(len(working), 'task')}"
            yield Finding(Code.ROUTE, Severity.NOTE, message, task=task, port=port)
            changed_at = max(service.meta.updated_at, *(task.meta.updated_at for task, _ in working))
            if self._now - changed_at > LONGEST_LATEST:  # earlier failures may have been fixed
                yield from self._failing(service, route, url, status)

    def _failing(self, service: Service, route: Route, url: str, status: RouteStatus) -> Iterator[Finding]:
        finding = of_failing_requests(service, route, url, status)
        if finding is None:
            return
        release = suspected_release(self._view, service, self._now)
        yield since_release(finding, release) if release else finding

    def _served(self, service: Service, routes: Sequence[Route]) -> set[Route]:
        for host in {host for route in routes for host in route.hosts} - self._claimed:
            self._claimed.add(host)
            for other in self._view.find(Service, "host", host):
                if other.id not in self._claimed:
                    self._claimed.add(other.id)
                    self._claims.put(other, is_deleted=False)
        return set(self._claims.served(service.id))

    def _taken(self, service: Service, route: Route, url: str) -> Finding:
        if service.is_passive:  # the service has a finding for this
            return Finding(Code.ROUTE_LABELS, Severity.NOTE, f"{url} leads to another service of the stack")
        others = (other for host in route.hosts for other in self._view.find(Service, "host", host))
        oldest = min(others, key=lambda other: (other.id == service.id, other.meta.created_at))
        message = f"{url} is not served, because a route of service {oldest.spec.name} has its host name"
        return Finding(Code.ROUTE_LABELS, Severity.ERROR, message, "change or remove one of the routes")


def _malformed(service: Service) -> Iterator[Finding]:
    try:
        routes_of(service.spec.labels)
    except InvalidArgument as error:
        remedy, command = (
            "correct the labels, or remove them",
            f"pyswarm service update --label-rm KEY {service.spec.name}",
        )
        yield Finding(
            Code.ROUTE_LABELS, Severity.WARNING, f"a route is ignored: {error.message}", remedy, command=command
        )


def _without_servers(view: View, service: Service, hold: int, now: int) -> Finding:
    """Return the finding of a route whose requests wait for the time `hold` (ns)."""
    name = service.spec.name
    if is_stopped(view, service):
        return Finding(Code.NO_SERVERS, Severity.NOTE, f"{name} is stopped, so its routes respond with the status 503")
    message = f"{name} has no healthy task, so its routes respond with the status 503"
    if service.spec.mode is ServiceMode.REPLICATED and not replicas_of(service):
        return Finding(Code.NO_SERVERS, Severity.NOTE, message)
    severities = {item.severity for item in of_service(view, service, now)}
    tasks = view.tasks_of_service(service.id)
    is_starting = any(is_live(task) and task.status.state < TaskState.RUNNING for task in tasks)
    if Severity.ERROR not in severities and (is_starting or Severity.PROGRESS in severities):
        return Finding(Code.NO_SERVERS, Severity.PROGRESS, f"{name} has no healthy task yet", is_undecided=True)
    if hold:
        wait = f"the routers hold its requests for up to {hold_text(hold)}"
        message = f"{name} has no healthy task after a planned stop: {wait}, and then respond with the status 503"
    return Finding(Code.NO_SERVERS, Severity.ERROR, message, "to see its tasks", command=f"pyswarm service ps {name}")


def of_router(view: View, now: int) -> Iterator[Finding]:
    """Yield why no router runs, or why nodes cannot forward requests to the routers."""
    service = router_service(view)
    if service is not None:
        yield from unserved_router_ports(view, service)
        if any(condition_of(view, task) in RUNS for task in view.tasks_of_service(service.id)):
            if message := failed_upgrade(view):
                yield Finding(Code.ROUTER, Severity.WARNING, message)
            return
    if (reason := problem_of(view)) or service is None:
        yield _starting(reason) if reason in ("", MAKING_IMAGE) else _failed(reason)
        return
    causes = [item for item in of_service(view, service, now) if item.code is not Code.PORT]
    if causes and causes[0].severity is Severity.ERROR:
        yield replace(
            _failed(causes[0].message), remedy="for details", command=f"pyswarm service explain {ROUTER_NAME}"
        )
    else:
        yield _starting(causes[0].message if causes and causes[0].severity is Severity.WARNING else "")


def _starting(reason: str) -> Finding:
    message = "no router runs yet" + (f": {reason}" if reason else "")
    return Finding(Code.ROUTER, Severity.PROGRESS, message, is_undecided=True)


def _failed(reason: str) -> Finding:
    return Finding(Code.ROUTER, Severity.ERROR, f"no router runs: {reason}")
