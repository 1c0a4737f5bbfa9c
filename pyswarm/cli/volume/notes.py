"""Tells what the commands for services, stacks and nodes mean for volumes."""

from collections.abc import Iterable

from pyswarm.cli.output.printing import print_lines, print_warnings
from pyswarm.cli.volume.calls import find_volume, print_problems
from pyswarm.client.connection import Client
from pyswarm.client.errors import unless_not_found
from pyswarm.client.volumes import placement_reads, problem_reads, volumes_on
from pyswarm.common import api


def print_problems_of(client: Client, services: Iterable[api.ChangedService]) -> None:
    """Print what is wrong with the volumes of the services. Skip a service that has been removed meanwhile."""
    responses = [unless_not_found(client.ask, read) or {} for read in problem_reads(item["Spec"] for item in services)]
    print_warnings(dict.fromkeys(problem for response in responses for problem in response.get("Problems") or ()))


def print_plan(client: Client, specs: Iterable[api.ServiceSpec], err: bool = False) -> None:
    """Print where the volumes of services with these specs are or would be, and the warnings."""
    responses = [client.ask(read) for read in placement_reads(specs)]
    if lines := dict.fromkeys(line for response in responses for line in response.get("Plan") or ()):
        print_lines(["", "Volumes:", *(f"  {line}" for line in lines)], err)
    print_warnings(warning for response in responses for warning in response.get("Warnings") or ())


def print_left_behind(client: Client, node_id: str, before: Iterable[api.Volume]) -> None:
    """Print the remedies for volumes whose tasks have left a drained node. `before` are its earlier volumes."""
    staying = {volume["Name"] for volume in volumes_on(client, node_id)}
    print_lost(client, (volume for volume in before if volume["Name"] not in staying))


def print_lost(client: Client, volumes: Iterable[api.Volume]) -> None:
    """Print the remedies for volumes that have lost their node."""
    print_problems(filter(None, (find_volume(client, volume["Name"]) for volume in volumes)))
