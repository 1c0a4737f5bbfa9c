"""`stack rm`."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence

import click

from core.words import pluralize
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command, fail_if, for_each
from pyswarm.cli.volume.notes import kept_volumes, volumes_of_stack
from pyswarm.client.connection import Client, Json
from pyswarm.client.deployment.desired import complete_stacks, objects_of
from pyswarm.client.retry import INTERVAL, ask_again

OTHERS = ("secrets", "configs", "networks")


@command("rm", "Remove one or more stacks.")
@click.argument("stacks", metavar="STACK [STACK...]", nargs=-1, required=True, shell_complete=complete_stacks)
@click.option("-d", "--detach", is_flag=True, help="Exit immediately instead of waiting until all tasks have stopped.")
@click.pass_obj
def remove(client: Client, stacks: tuple[str, ...], detach: bool) -> None:
    errors = []
    for stack in stacks:
        found = {collection: objects_of(client, collection, stack) for collection in ("services", *OTHERS)}
        if not any(found.values()):
            print_text(f"Nothing found in stack: {stack}", err=True)
            continue
        volumes = volumes_of_stack(client, stack, found["services"])
        failures = remove_services(client, found["services"])
        for collection in OTHERS:
            failures += remove_objects(client, collection, found[collection])
        if failures:
            errors += [*failures, f"failed to remove some resources from stack: {stack}"]
        elif not detach:
            _wait_for_tasks(client, stack)
        for line in kept_volumes(volumes):
            print_text(line, err=True)
    fail_if(errors)


def remove_services(client: Client, services: Sequence[Json]) -> list[str]:
    """Remove the services in the order of their names, and return the errors."""
    return remove_objects(client, "services", services)


def remove_objects(client: Client, collection: str, items: Sequence[Json]) -> list[str]:
    """Remove services, secrets, configs or networks in the order of their names, and return the errors."""
    noun = collection.removesuffix("s")
    names = {name_of(item): item.get("ID") or item["Id"] for item in items}

    def delete(name: str) -> None:
        print_text(f"Removing {noun} {name}")
        client.delete(f"/{collection}/{names[name]}")

    return [f"Failed to remove {noun}: {error}" for error in for_each(sorted(names), delete)]


def name_of(item: Json) -> str:
    """Return the name of a service, network, secret or config."""
    return str(item.get("Name") or item["Spec"]["Name"])


def _wait_for_tasks(client: Client, stack: str) -> None:
    """Wait until the managers have deleted all tasks. They delete a task after its container has stopped.

    Stop waiting if all remaining tasks are on nodes that are down, and print these nodes. Their containers cannot be
    checked.
    """
    advice = "The stack is removed. Its last containers may still be stopping."
    while tasks := ask_again(lambda: objects_of(client, "tasks", stack), advice):
        left = left_on_lost_nodes(tasks, ask_again(lambda: client.get("/nodes"), advice))
        for host, number in left.items():
            count = f"{number} {pluralize(number, 'container')}"
            print_text(f"{host} is down: {count} may still run there until the node is back", err=True)
        if left:
            return
        time.sleep(INTERVAL)


def left_on_lost_nodes(tasks: Sequence[Json], nodes: Sequence[Json]) -> Mapping[str, int]:
    """Return the number of tasks on each host if all these hosts are down, else an empty mapping."""
    down = {node["ID"]: node["Description"]["Hostname"] for node in nodes if node["Status"]["State"] == "down"}
    hosts = [down.get(task.get("NodeID")) for task in tasks]
    return Counter(host for host in hosts if host) if all(hosts) else {}
