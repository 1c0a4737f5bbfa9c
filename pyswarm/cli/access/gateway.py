"""`gateway enable`, `inspect` and `disable`."""

import base64
from pathlib import Path

import click

from core.errors import PyswarmError
from core.ports import GATEWAY_PORT
from core.settings.acme import has_consent
from core.settings.routes import is_internal
from pyswarm.cli.output.printing import print_inspected, print_text
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.options import IntRange, inspect_format_option
from pyswarm.cli.service.consent import consent_of, offer_consent_for
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import unless_not_found
from pyswarm.client.inputs.files import read_text
from pyswarm.client.router import read_router
from pyswarm.client.terminal_files import packed
from pyswarm.common import api

GATEWAY = ApiPath[api.Gateway]("/pyswarm/gateway")
USERS = ApiPath[list[api.User]]("/pyswarm/users")

gateway = Group(
    "gateway",
    {
        "enable": (__name__, "enable", "Open the gateway, or change its settings"),
        "inspect": (__name__, "inspect", "Display the gateway's settings and its link"),
        "disable": (__name__, "disable", "Close the gateway"),
    },
    help="Manage the gateway: the managers' HTTPS port, at which users log in and open the dashboard.",
)


@command("enable", "Open the gateway on all managers, or change its settings. Point HOST_NAME to the managers.")
@click.argument("host", metavar="HOST_NAME")
@click.option("--port", type=IntRange(1, 65535), help=f"The TCP port (default: {GATEWAY_PORT}).")
@click.option("--oidc-issuer", metavar="URL", help="The provider through which people log in; '' for none.")
@click.option("--oidc-client-id", metavar="ID", help="The gateway's id at that provider.")
@click.option("--oidc-client-secret-file", type=click.Path(path_type=Path), help="A file with its secret.")
@click.option("--terminal", metavar="FILE", help="The npm package of xterm.js, instead of a download.")
@click.option("--no-terminal", is_flag=True, help="Give the dashboard no terminal.")
@click.pass_obj
def enable(
    client: Client,
    host: str,
    port: int | None,
    oidc_issuer: str | None,
    oidc_client_id: str | None,
    oidc_client_secret_file: Path | None,
    terminal: str | None,
    no_terminal: bool,
) -> None:
    if terminal and no_terminal:
        raise click.UsageError("--terminal and --no-terminal exclude each other")
    body = {"Host": host, "Port": port, "OIDCIssuer": oidc_issuer, "OIDCClientID": oidc_client_id}
    if oidc_issuer == "":
        body |= {"OIDCClientID": "", "OIDCClientSecret": ""}
    elif oidc_client_secret_file:
        body["OIDCClientSecret"] = read_text(oidc_client_secret_file, "the client's secret").strip()
    if no_terminal:
        body["Terminal"] = ""
    elif terminal or not _is_enabled(client):
        body["Terminal"] = base64.b64encode(_terminal_files(terminal)).decode()
    result = client.post(ApiPath[api.Gateway](f"{GATEWAY}/update"), body)
    if oidc_issuer:
        _warn_of_other_issuers(client, oidc_issuer)
    if not is_internal(result["Host"]):
        _offer_public_certificate(client, result["Host"])
    print_text(f"https://{result['Host']}:{result['Port']}")
    print_text(
        f"Open TCP port {result['Port']} of the managers in your firewall, and point {result['Host']} to them.\n"
        "To invite a user, run `pyswarm user add NAME --grant deployer:TEAM`.",
        err=True,
    )


def _warn_of_other_issuers(client: Client, issuer: str) -> None:
    for spec in (user["Spec"] for user in client.get(USERS)):
        former, _, _ = spec.get("Account", "").partition(" ")
        if former not in ("", issuer):
            print_text(
                f"WARNING: {spec['Name']} cannot sign in, because their subject belongs to {former}. "
                "If the new issuer is a mistake, set that one again. Otherwise, remove the user, and add it again.",
                err=True,
            )


def _is_enabled(client: Client) -> bool:
    return unless_not_found(client.get, GATEWAY) is not None


def _offer_public_certificate(client: Client, host: str) -> None:
    """Ask for consent to the terms of the ACME server. Without it, say how to give it later."""
    offer_consent_for(client, host)
    acme = read_router(client)["Spec"]["ACME"]
    if not has_consent(consent_of(acme)):
        print_text("For a certificate that browsers trust, run `pyswarm router update --acme-accept-terms`.", err=True)


def _terminal_files(path: str | None) -> bytes:
    """Return the terminal's files. The gateway also works without them, so a failed download is only a warning."""
    try:
        return packed(path)
    except PyswarmError as error:
        if path:
            raise
        print_text(f"WARNING: the dashboard gets no terminal: {error.message}", err=True)
        return b""


@command("inspect", "Display the gateway's settings. Its Link has no secret; jobs of GitHub and GitLab log in with it.")
@inspect_format_option
@click.pass_obj
def inspect(client: Client, template: str) -> None:
    print_inspected([client.get(GATEWAY)], template)


@command("disable", "Close the gateway and its connections. Teams, users and tokens stay. SSH keeps working.")
@click.pass_obj
def disable(client: Client) -> None:
    if client.gateway is not None:
        raise click.ClickException("this would lock you out: run it through SSH, or on a manager")
    client.delete(GATEWAY)
