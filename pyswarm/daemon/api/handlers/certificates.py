"""The certificates of routes. No response has a private key."""

from aiohttp import web

from core.model import Certificate, CertificateSpec, Gateway, Service
from core.model.certificates import ROOT
from core.settings.service import settings_of
from manager.routing.certificates.choice import name_for
from manager.routing.certificates.keeper import names_needed_by
from manager.state.store import View
from pyswarm.common.http import json_response
from pyswarm.daemon.http.request import control, filters, new_request_id
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.wire.certificates import show_certificate


async def list_certificates(request: web.Request) -> web.StreamResponse:
    """Return the certificates that match `filters`, each with its `State`, its `Chain` and the services in `UsedBy`."""
    found = await control(request).list_objects(Certificate, filters(request))
    view, now = await control(request).read_state()
    users = _users(view)
    found.sort(key=lambda certificate: certificate.spec.name)
    return await list_response(request, found, lambda item: show_certificate(item, users.get(item.spec.name, ()), now))


async def inspect(request: web.Request) -> web.Response:
    """Return the certificate with this name or id, or that of the route with this host name.

    The root of the cluster's own authority has the name `@root`.
    """
    found = await control(request).get_object(Certificate, await _reference(request))
    view, now = await control(request).read_state()
    return json_response(show_certificate(found, _users(view).get(found.spec.name, ()), now))


async def create_root(request: web.Request) -> web.Response:
    """Create the certificate `@root` if it is missing. Its `Chain` is issued a moment later."""
    await control(request).create_object(Certificate(spec=CertificateSpec(ROOT)), new_request_id())
    return done(204)


async def renew(request: web.Request) -> web.Response:
    """Request a new certificate and key at once, also during a backoff."""
    spec = CertificateSpec(await _reference(request))
    await control(request).create_object(Certificate(spec=spec), new_request_id())
    return done(204)


async def remove(request: web.Request) -> web.Response:
    """Delete a certificate that no route uses."""
    await control(request).remove_object(Certificate, await _reference(request))
    return done(204)


async def _reference(request: web.Request) -> str:
    """Return the name or id in the path. For the host name of a route, return the name of the route's certificate."""
    ref = request.match_info["ref"]
    view, _ = await control(request).read_state()
    if view.named(Certificate, ref) is not None:
        return ref
    routes = (route for service in view.find(Service, "host", ref) for route in settings_of(service.spec).routes)
    names = (name_for(ref, route.tls) for route in routes if ref in route.hosts)
    return next(filter(None, names), ref)


def _users(view: View) -> dict[str, list[str]]:
    users = {gateway.spec.host: ["(the gateway)"] for gateway in view.all(Gateway)}
    for service in sorted(view.services(), key=lambda service: service.spec.name):
        for name in names_needed_by(service):
            users.setdefault(name, []).append(service.spec.name)
    return users
