"""What the commands that change a service do after the change."""

from pyswarm.cli.output.progress import Console
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.client.connection import Client, Json
from pyswarm.client.deployment.service_waiting import wait_until_converged


def follow_change(client: Client, service: Json, reference: str, detach: bool, quiet: bool = False) -> None:
    """Wait for a service that the user has changed. With `detach`, only print the problems of its volumes."""
    if detach:
        print_problems_of(client, [service])
    else:
        wait_until_converged(client, service, reference, Console(quiet))
