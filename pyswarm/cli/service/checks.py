"""Lets a manager check the specs of services without creating them."""

from collections.abc import Sequence

from pyswarm.cli.output.printing import print_warnings
from pyswarm.client.connection import Client, Json


def check_services(client: Client, specs: Sequence[Json]) -> None:
    """Print the manager's warnings to standard error. Raises InvalidArgument for an invalid spec."""
    answer = client.post("/pyswarm/services/check", specs)  # daemons of earlier versions send no body
    print_warnings((answer or {}).get("Warnings") or ())
