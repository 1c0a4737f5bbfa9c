"""`router update`."""

from collections.abc import Sequence
from ipaddress import ip_address, ip_network

import click

from core.errors import InvalidArgument
from core.settings.routes import ROUTER_NAME
from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import IntRange, Parsed, parse_count
from pyswarm.cli.router.acme import acme_changes, acme_options, print_consent
from pyswarm.cli.service.flags import detach_option, quiet_progress_option
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.service_waiting import wait_until_converged
from pyswarm.client.errors import OperationFailed, unless_not_found
from pyswarm.client.router import read_router, update_router
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none

_PORT = IntRange(1, 65535)
_AUTO, _NONE = "auto", "none"


def _parse_replicas(text: str) -> int:
    if text != _AUTO and not (text.isascii() and text.isdigit() and int(text)):
        raise InvalidArgument(f"write a number above 0, or {_AUTO}")
    return 0 if text == _AUTO else parse_count(text)


@command("update", "Change the router's settings. Its tasks are replaced one at a time, if the change needs that.")
@click.option("--http-port", type=_PORT, metavar="PORT", help="Published port for HTTP (default 80).")
@click.option("--https-port", type=_PORT, metavar="PORT", help="Published port for HTTPS (default 443).")
@click.option("--tls/--no-tls", default=None, help="Serve HTTPS, or only HTTP for a proxy in front that handles TLS.")
@click.option(
    "--trusted-proxy",
    "proxies",
    multiple=True,
    metavar="CIDR",
    help=f"Accept X-Forwarded headers from these addresses; repeatable. Replaces the list, and '{_NONE}' empties it.",
)
@click.option(
    "--proxy-protocol-from",
    "balancers",
    multiple=True,
    metavar="CIDR",
    help=f"Expect the PROXY protocol from these balancers; repeatable. Replaces the list, and '{_NONE}' empties it.",
)
@click.option("--access-log/--no-access-log", default=None, help=f"Log each request; see `service logs {ROUTER_NAME}`.")
@click.option("--image", help="An image with HAProxy 2.6 or later, like haproxy:3.2.")
@click.option("--default-image", is_flag=True, help="Make the image again from the leader's installed HAProxy.")
@click.option(
    "--replicas",
    type=Parsed(f"uint|{_AUTO}", _parse_replicas),
    help=f"Number of tasks, at most one on each node (default {_AUTO}: two more than managers).",
)
@click.option("--global", "is_global", is_flag=True, help="Run a task on each node.")
@click.option("--force", is_flag=True, help="Replace the tasks even if no setting has changed.")
@acme_options
@detach_option
@quiet_progress_option
@pass_waiting_client
def update(client: Client, /, detach: bool, quiet: bool, **given: FlagValue) -> None:
    before = read_router(client)
    changes = _changes(given)
    if acme := acme_changes(given, before["Spec"]["ACME"]):
        changes["ACME"] = acme
    if not changes:
        raise click.UsageError("name at least one setting to change")
    service = _service_of(client, before)
    router = update_router(client, changes)
    if "AcceptedDirectory" in acme:
        print_consent(router["Spec"]["ACME"])
    print_warnings(filter(None, (router["Problem"],)))
    if changes.get("ProxyProtocolFrom"):
        _print_included_nodes(router, client.get("/nodes"))
    current = _service_of(client, router)
    if detach or current is None or (service is not None and service["Spec"] == current["Spec"]):
        _check_default_image(client, changes)
        print_text("Router updated.")
        return
    try:
        wait_until_converged(client, service, ROUTER_NAME, Console(quiet))
    except OperationFailed as error:
        current = _service_of(client, router)
        state = current and (current.get("UpdateStatus") or {}).get("State")
        if state == "completed" or router["Spec"]["Image"] == before["Spec"]["Image"]:
            raise
        # Otherwise, each task that the cluster starts from now on would fail too.
        update_router(client, {key: value for key, value in before["Spec"].items() if key in changes})
        raise OperationFailed(f"{error.message}\nThe router's former settings are restored.") from None
    _check_default_image(client, changes)


def _print_included_nodes(router: api.Router, nodes: Sequence[api.Node]) -> None:
    """Say what applies to the nodes in the networks of the load balancers."""
    addresses = [ip_address(node["Status"]["Addr"]) for node in nodes if node["Status"].get("Addr")]
    for network in map(ip_network, router["Spec"]["ProxyProtocolFrom"]):
        included = [address for address in addresses if address in network]
        if not included:
            continue
        if network.num_addresses > 1 and router["ProxyProtocolSkipsNodes"]:
            print_text(f"The nodes in {network} are left out. If a balancer runs on a node, name its address too.")
            continue
        warning = (
            f"{network} includes the node at {included[0]}, whose programs may then claim any client's address, and "
            "must send the PROXY header: name a node only if a load balancer runs on it"
        )
        print_warnings([warning])


def _check_default_image(client: Client, changes: api.RouterUpdate) -> None:
    """Raise OperationFailed if the cluster has given up the image that `changes` has asked for."""
    if changes.get("RenewImage") and (router := read_router(client)).get("IsImageGivenUp"):
        raise OperationFailed(router["Problem"])


def _changes(given: dict[str, FlagValue]) -> api.RouterUpdate:
    """Return the request's body for the flags."""
    if given["image"] is not None and given["default_image"]:
        raise click.UsageError("--image and --default-image cannot be combined")
    if given["replicas"] is not None and given["is_global"]:
        raise click.UsageError("--replicas and --global cannot be combined")
    changes: api.RouterUpdate = omit_none(
        HTTPPort=given["http_port"],
        HTTPSPort=given["https_port"],
        TLS=given["tls"],
        Image=given["image"],
        AccessLog=given["access_log"],
    )
    if given["proxies"]:
        changes["TrustedProxies"] = _networks(given["proxies"])
    if given["balancers"]:
        changes["ProxyProtocolFrom"] = _networks(given["balancers"])
    if given["default_image"]:
        changes |= {"Image": "", "RenewImage": True}
    if given["replicas"] is not None or given["is_global"]:
        changes |= {"Replicas": given["replicas"] or 0, "Global": given["is_global"]}
    if given["force"]:
        changes["Restart"] = True
    return changes


def _networks(texts: tuple[str, ...]) -> list[str]:
    listed = [item.strip() for text in texts for item in text.split(",")]
    return [] if listed == [_NONE] else listed


def _service_of(client: Client, router: api.Router) -> api.Service | None:
    return (
        unless_not_found(lambda: client.get(path_to("/services", router["ServiceID"]))) if router["ServiceID"] else None
    )
