"""The reads with which a plan or a deployment begins. They do not depend on the files."""

from pyswarm.client.connection import Client
from pyswarm.client.deployment.releases import releases_read
from pyswarm.client.environments import variables_read
from pyswarm.client.lookups import objects_read, ownership_read
from pyswarm.client.reads import Read


def prefetch_stack(client: Client, stack: str, intent: str) -> None:
    """Ask for the cluster's settings, and for the state of the stack. For `intent`, see `require_own`."""
    variables = variables_read(stack, intent)
    reads = [Read[object]("/swarm"), Read[object]("/services"), *state_reads(stack)]
    if client.is_admin:
        client.prefetch([variables, *reads])
    else:
        client.prefetch([ownership_read(stack, intent), *reads], guard=variables)


def state_reads(stack: str) -> list[Read[object]]:
    return [objects_read("services", stack), releases_read(stack)]
