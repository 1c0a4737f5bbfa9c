"""The routes of services."""

import asyncio
from collections.abc import Callable, Iterator
from itertools import batched

from aiohttp import web

from core.model import Service
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.routes import tls_of
from core.settings.service import settings_of
from manager.control.filters import route_filter
from manager.diagnosis import Finding
from manager.diagnosis.route_check import RouteCheck, answers, url_of
from manager.routing.certificates.choice import certificate_for
from manager.routing.servers import server_of
from manager.routing.settings import router_of
from manager.state.store import View
from manager.validation import validate_service_spec
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.api.many_services import compute
from pyswarm.daemon.findings import routing_of
from pyswarm.daemon.http.caller import WHOLE_VIEW
from pyswarm.daemon.http.request import control, filters, read_large_body
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.wire.explanation import show_findings
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_time
from pyswarm.daemon.wire.secrets_and_configs import read_secret_spec
from pyswarm.daemon.wire.service import read_service_spec

_SERVICES_PER_STEP = 100


async def list_routes(request: web.Request) -> web.StreamResponse:
    """Return the routes of all services. The filters are `host`, `service` and `stack`.

    Each has its settings, its `Key` of host and path, its `URL`, its service, and the number of `Servers`, which are
    the healthy tasks. `Certificate` has the `Issuer` and `NotAfter` of the certificate that is served, if any.
    `Answers` is whether the route works, and `Findings` say why not.
    """
    cluster = control(request)
    matches = route_filter(filters(request))
    view, now = await cluster.read_state()
    services = [service for service in view.services() if settings_of(service.spec).routes]
    routing = await routing_of(cluster, services)
    shown: list[api.Route] = []
    for batch in batched(services, _SERVICES_PER_STEP, strict=False):
        await asyncio.sleep(0)
        check = RouteCheck(request.get(WHOLE_VIEW, view), routing, now)
        for service in batch:
            shown += _show_routes(view, service, check, matches)
    return await list_response(request, shown, lambda item: item)


def _show_routes(
    view: View, service: Service, check: RouteCheck, matches: Callable[[Service, Route], bool]
) -> Iterator[api.Route]:
    routes = settings_of(service.spec).routes
    servers = [server_of(view, task, service, routes) for task in view.tasks_of_service(service.id)]
    for route, findings in check.of_routes(service):
        if matches(service, route):
            serving = [server for server in servers if server and server.port_for(route)]
            yield _show(view, service, route, findings, len(serving))


def _show(view: View, service: Service, route: Route, findings: list[Finding], servers: int) -> api.Route:
    has_tls = router_of(view).spec.tls
    certificate = certificate_for(view, route.host, tls_of(route, route.host)).certificate if has_tls else None
    served = (
        None
        if certificate is None
        else api.ServedCertificate(Issuer=certificate.spec.issuer, NotAfter=show_time(certificate.not_after))
    )
    return {
        "Key": route.key,
        "URL": url_of(view, route),
        "Host": route.host,
        "Path": route.path,
        "Port": route.port,
        "TLS": route.tls,
        "Protocol": route.protocol,
        "Sticky": route.sticky,
        "Redirects": route.redirects,
        "Allow": route.allow,
        "Idempotent": route.idempotent,
        "ServiceID": service.id,
        "ServiceName": service.spec.name,
        "Stack": service.spec.labels.get(STACK, ""),
        **omit_zero(Certificate=served, Password=route.password, Check=route.check, Rate=route.rate),
        **omit_zero(Strip=route.strip, Headers=list(route.headers), Compress=route.compress, Page=route.page),
        "Hold": route.hold,
        "Answers": answers(findings),
        **show_findings(findings),
        "Servers": servers,
    }


async def check(request: web.Request) -> web.Response:
    """Check the routes that a stack would have after a deployment, and change nothing.

    The body has the specs of the `Services`, the names of the services that would be `Removed`, and the specs of the
    `Secrets` with certificates and passwords.
    """
    cluster, fields = control(request), Fields(await read_large_body(request))
    items = fields.items("Services")
    specs = await compute(len(items), lambda: [read_service_spec(item) for item in items])
    removed, secrets = fields.texts("Removed"), [read_secret_spec(item) for item in fields.items("Secrets")]
    fields.refuse_others()
    await compute(len(specs), lambda: list(map(validate_service_spec, specs)))
    await cluster.check_stack_routes(specs, removed, secrets)
    if any(settings_of(spec).routes for spec in specs):
        await cluster.check_router_image()
    return done(204)
