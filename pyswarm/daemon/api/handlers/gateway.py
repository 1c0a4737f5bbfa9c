"""The gateway's settings."""

import asyncio
from contextlib import suppress
from dataclasses import replace

from aiohttp import web

from core.errors import FailedPrecondition, NotFound
from core.model import Certificate, CertificateSpec, Gateway, GatewaySpec, Role
from core.model.certificates import ROOT
from core.ports import GATEWAY_PORT
from core.settings.routes import parse_host
from manager.rules.teams import gateway_of
from manager.state.store import View
from pyswarm.common import api
from pyswarm.common.gateway import Link, digest_of
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.request import control, new_request_id
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.secrets_and_configs import read_base64

_TEXTS = {"OIDCIssuer": "oidc_issuer", "OIDCClientID": "oidc_client_id", "OIDCClientSecret": "oidc_client_secret"}
_ROOT_TIMEOUT = 10.0
_POLL = 0.05


async def inspect(request: web.Request) -> web.Response:
    """Return the gateway's settings, and its `Link` without a secret. The status is 404 while it is disabled."""
    view, _ = await control(request).read_state()
    spec = _enabled(view).spec
    return json_response(
        api.Gateway(
            Host=spec.host,
            Port=spec.port,
            OIDCIssuer=spec.oidc_issuer,
            OIDCClientID=spec.oidc_client_id,
            HasTerminal=bool(spec.terminal),
            Link=link_of(view).text,
        )
    )


async def update(request: web.Request) -> web.Response:
    """Enable the gateway, or change the settings that the body names, and return the gateway.

    They are `Host`, `Port`, `OIDCIssuer`, `OIDCClientID`, `OIDCClientSecret`, and the files of the `Terminal`.
    """
    cluster, fields = control(request), Fields(await read_body(request))
    stored = gateway_of((await cluster.read_state()).view)
    spec = _changed(stored.spec if stored else GatewaySpec(port=GATEWAY_PORT), fields)
    await cluster.create_object(Certificate(spec=CertificateSpec(ROOT)), new_request_id())
    if stored is None:
        await cluster.create_object(Gateway(spec=spec), new_request_id())
    else:
        await cluster.update_object(replace(stored, spec=spec))
    with suppress(TimeoutError):
        async with asyncio.timeout(_ROOT_TIMEOUT):
            while not _root_of((await cluster.read_state()).view):  # noqa: ASYNC110
                await asyncio.sleep(_POLL)
    return await inspect(request)


async def remove(request: web.Request) -> web.Response:
    """Disable the gateway. Teams, users and tokens stay."""
    await control(request).remove_object(Gateway, _enabled((await control(request).read_state()).view).id)
    return done(204)


def link_of(view: View) -> Link:
    """Return the gateway's link, without a secret. Raises NotFound and FailedPrecondition."""
    spec = _enabled(view).spec
    if not (root := _root_of(view)):
        raise FailedPrecondition("the gateway is enabled, but has no certificate yet: see `pyswarm cert ls`")
    addresses = sorted(node.status.addr for node in view.nodes() if node.role is Role.MANAGER and node.status.addr)
    return Link(spec.host, spec.port, digest_of(root), tuple(addresses))


def _enabled(view: View) -> Gateway:
    if (gateway := gateway_of(view)) is None:
        raise NotFound("the gateway is disabled: run `pyswarm gateway enable HOST_NAME`")
    return gateway


def _root_of(view: View) -> str:
    root = view.named(Certificate, ROOT)
    return root.chain.decode() if root else ""


def _changed(spec: GatewaySpec, fields: Fields) -> GatewaySpec:
    spec = replace(
        spec,
        host=parse_host(fields.text("Host") or spec.host),
        port=fields.integer("Port", high=65535) or spec.port,
        terminal=read_base64(fields, "Terminal") if fields.has("Terminal") else spec.terminal,
    )
    for key, name in _TEXTS.items():
        spec = replace(spec, **{name: fields.text(key)}) if fields.has(key) else spec  # type: ignore[arg-type]
    fields.refuse_others()
    return spec
