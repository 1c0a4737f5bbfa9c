"""`cert root`, `cert renew` and `cert rm`."""

import time

import click

from core.errors import InvalidArgument
from pyswarm.cli.cert.show import CERTIFICATES, names_argument
from pyswarm.cli.output.printing import print_text, remove_each
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import OperationFailed, fail_if
from pyswarm.client.formatting import local_time
from pyswarm.client.retry import across_restarts
from pyswarm.common import api

_ROOT = "@root"
_POLL_INTERVAL = 0.2


@command(
    "root",
    "Print the root certificate of the cluster's authority for .test and .internal names, in PEM. Clients must trust "
    "it, as with `curl --cacert FILE`. It is valid for no other names.",
)
@click.pass_obj
def root(client: Client) -> None:
    client.post(f"{CERTIFICATES}/root")
    click.echo(_wait_for_chain(client, _ROOT)["Chain"], nl=False)


@command(
    "renew",
    "Get a new certificate and key now, also during the backoff after a failure. The cluster renews certificates by "
    "itself. Each renewal counts towards the rate limits of an ACME authority.",
)
@names_argument
@click.option("-d", "--detach", is_flag=True, help="Exit without waiting for the new certificate.")
@pass_waiting_client
def renew(client: Client, names: tuple[str, ...], detach: bool) -> None:
    def renew_one(name: str) -> None:
        path = path_to(CERTIFICATES, name)
        before = client.get(path)
        if before["Name"] == _ROOT:
            raise InvalidArgument(f"the root keeps its key. For a new one, run `pyswarm cert rm {_ROOT}`")
        client.post(f"{path}/renew")
        if detach:
            print_text(name)
        else:
            print_text(f"{name}: valid until {local_time(_wait_for_chain(client, name, before['Chain'])['NotAfter'])}")

    fail_if(for_each(names, renew_one))


def _wait_for_chain(client: Client, name: str, former: str = "") -> api.Certificate:
    """Return the certificate when it has another chain than `former`. Raise OperationFailed if the attempt fails."""
    advice = "The cluster continues to get the certificate. See `pyswarm cert ls`."
    while True:
        certificate: api.Certificate = across_restarts(
            lambda: client.get(path_to(CERTIFICATES, name)), advice, Console().warn
        )
        if certificate["Chain"] != former:
            return certificate
        if certificate["Error"] or certificate["State"] == "unused":
            raise OperationFailed(f"{name}: {certificate['Error'] or 'no route uses the certificate any more'}")
        time.sleep(_POLL_INTERVAL)


@command("rm", "Remove one or more certificates that no route uses, with their keys. They are not revoked.")
@names_argument
@click.pass_obj
def remove(client: Client, names: tuple[str, ...]) -> None:
    remove_each(client, CERTIFICATES, names)
