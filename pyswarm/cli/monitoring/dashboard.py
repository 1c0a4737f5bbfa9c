"""`pyswarm dashboard`: show and change the cluster in a browser."""

import threading
import time
from contextlib import suppress

import click
from click.core import ParameterSource

from core.errors import FailedPrecondition, PyswarmError
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import IntRange
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import ApiError
from pyswarm.common import api
lazy from pyswarm.dashboard.serve import run

DEFAULT_PORT = 9378
_RECONNECT_INTERVAL = 3.0
"""In seconds."""


@command(
    "dashboard",
    "Show and change the cluster in a browser. Through a gateway and without flags, print a link to its dashboard.",
)
@click.option("--port", type=IntRange(1, 65535), default=DEFAULT_PORT, show_default=True, help="Port on 127.0.0.1.")
@click.option("--read-only", is_flag=True, help="Allow no changes, and hide the values that may be passwords.")
@click.pass_obj
def dashboard(client: Client, port: int, read_only: bool) -> None:
    has_port = click.get_current_context().get_parameter_source("port") is not ParameterSource.DEFAULT
    if client.gateway is not None and not (has_port or read_only):
        click.echo(client.post(ApiPath[api.IssuedToken]("/pyswarm/me/invitations"), {})["Link"])
        click.echo("Open this link in a browser; it works once. The browser's login ends with this one.", err=True)
        return
    _check_manager(client)
    if client.is_remote:
        threading.Thread(target=_stay_connected, args=(client,), daemon=True).start()
    run(client.socket_path, port, read_only, client.is_remote, has_login=client.gateway is not None)


def _stay_connected(client: Client) -> None:
    """Call the daemon regularly, so that the client logs in again after its login or its manager is lost."""
    while True:
        time.sleep(_RECONNECT_INTERVAL)
        with suppress(PyswarmError, OSError):  # the pages show that the daemon does not respond
            client.is_up()


def _check_manager(client: Client) -> None:
    """Raise an error if this node is not a manager. The error lists the managers' addresses, if known."""
    swarm = client.get("/info")["Swarm"]
    if swarm["ControlAvailable"]:
        return
    try:
        client.get("/swarm")
    except ApiError as error:
        managers = [peer["Addr"].rpartition(":")[0] for peer in swarm["RemoteManagers"] or ()]
        if not managers:
            raise
        raise FailedPrecondition(f"{error.message}\nManagers: {', '.join(managers)}") from None
