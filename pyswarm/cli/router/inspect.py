"""`router inspect`."""

from collections.abc import Iterator

import click

from core.settings.routes import ROUTER_NAME
from core.words import pluralize
from pyswarm.cli.output.printing import inspect_each
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import inspect_format_option, pretty_option
from pyswarm.cli.router.acme import acme_lines
from pyswarm.client.connection import Client
from pyswarm.client.router import read_router
from pyswarm.common import api


@command("inspect", "Display the router's settings, its image, and why it cannot run.")
@inspect_format_option
@pretty_option
@click.pass_obj
def inspect(client: Client, template: str, pretty: bool) -> None:
    router = read_router(client)
    inspect_each(["router"], lambda _: router, template, _lines, pretty)


def _lines(router: api.Router) -> Iterator[str]:
    spec = router["Spec"]
    yield f"Service:\t{_service(router)}"
    yield f"HTTP port:\t{spec['HTTPPort']}"
    yield f"HTTPS port:\t{spec['HTTPSPort'] if spec['TLS'] else 'none, because TLS is off'}"
    yield f"Trusted proxies: {', '.join(spec['TrustedProxies']) or 'none'}"
    if balancers := spec.get("ProxyProtocolFrom"):
        yield f"PROXY protocol:\tfrom {', '.join(balancers)}"
        if router["ProxyProtocolSkipsNodes"]:
            yield "\t\tnot from a node, unless it is named by its own address"
    yield f"Access log:\t{'on' if spec.get('AccessLog') else 'off'}"
    yield f"Replicas:\t{_wanted_replicas(router)}"
    yield f"Image:\t\t{spec['Image'] or _default_image(router['DefaultImage'])}"
    yield from acme_lines(router)
    if router["Problem"]:
        yield f"Problem:\t{router['Problem']}"


def _service(router: api.Router) -> str:
    count = router["Replicas"]
    if count:
        return f"{ROUTER_NAME}, {count} {pluralize(count, 'replica')}"
    if router["Problem"]:
        return "none"
    return "none, because no service has a route"


def _wanted_replicas(router: api.Router) -> str:
    if router["Spec"]["Global"]:
        return "one on each node"
    return str(router["Spec"]["Replicas"] or "two more than managers")


def _default_image(image: api.RouterImage | None) -> str:
    return f"{image['Reference']} (HAProxy {image['HAProxy']})" if image else "made from the leader's HAProxy"
