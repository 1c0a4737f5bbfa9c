"""Tells what the commands for services, stacks and nodes mean for volumes.

A daemon of an earlier version lacks these API calls. The functions then find nothing.
"""

from collections.abc import Iterable, Iterator, Sequence

from core.labels import STACK
from core.volumes import Policy
from core.words import shortened
from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.volume.calls import VOLUMES, find_volume, print_problems
from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.errors import unless_not_found
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.texts.volumes import without_repeats

_LONGEST_LIST = 200
"""The maximum length of a list of nodes, in bytes."""


def problems_of(client: Client, service: Json) -> list[str]:
    """Return what is wrong with the volumes of a service."""
    if not named_volumes(service["Spec"]):
        return []
    return _texts(client, f"/pyswarm/services/{service['ID']}/volumes", "Problems")


def print_problems_of(client: Client, services: Iterable[Json]) -> None:
    print_warnings(without_repeats(problem for service in services for problem in problems_of(client, service)))


def print_plan(client: Client, specs: Iterable[Json], err: bool = False) -> None:
    """Print where the volumes of services with these specs are or would be, and the warnings."""
    answers = [
        unless_not_found(client.post, "/pyswarm/services/volumes", spec) or {} for spec in specs if named_volumes(spec)
    ]
    if lines := dict.fromkeys(line for answer in answers for line in answer.get("Plan") or ()):
        print_text("\n  ".join(["\nVolumes:", *lines]), err)
    print_warnings(warning for answer in answers for warning in answer.get("Warnings") or ())


def print_drain(client: Client, node_id: str, before: Iterable[Json]) -> None:
    """Print what the drain of a node means for its volumes. `before` are the node's volumes before the drain."""
    for text in _texts(client, path_to("/pyswarm/nodes", node_id) + "/volumes", "Drain"):
        print_text(text, err=True)
    # With the placement `prefer`, a task may have started elsewhere already.
    staying = {volume["Name"] for volume in volumes_on(client, node_id)}
    print_lost(client, (volume for volume in before if volume["Name"] not in staying))


def volumes_on(client: Client, node_id: str) -> list[Json]:
    """Return the volumes that are bound to the node."""
    found = unless_not_found(client.get, VOLUMES, {"filters": {"node": {node_id: True}}}) or ()
    return [volume for volume in found if volume["NodeID"] == node_id and volume["Placement"] != Policy.ANY]


def volumes_used_by(client: Client, services: Sequence[Json]) -> list[Json]:
    """Return the named volumes of the services, bound or not."""
    names = {service["Spec"]["Name"]: True for service in services if named_volumes(service["Spec"])}
    found = unless_not_found(client.get, VOLUMES, {"filters": {"service": names}, "all": True}) if names else None
    return [volume for volume in found or () if names.keys() & volume["Services"]]


def volumes_of_stack(client: Client, stack: str, services: Sequence[Json]) -> list[Json]:
    """Return the volumes of the stack's services, and its bound volumes that no service uses any more."""
    used = volumes_used_by(client, services)
    labelled = unless_not_found(client.get, VOLUMES, {"filters": {"label": {f"{STACK}={stack}": True}}})
    return [*used, *(volume for volume in labelled or () if not volume["Services"])]


def kept_volumes(volumes: Sequence[Json]) -> Iterator[str]:
    """Yield a line for each volume that stays after the removal of its services."""
    for name in sorted({volume["Name"] for volume in volumes}):
        hosts = sorted(volume["Hostname"] for volume in volumes if volume["Name"] == name)
        if listed := shortened(", ".join(hosts), _LONGEST_LIST):
            yield f"Volume {name} stays on {listed}. To delete its data: pyswarm volume rm {name}"


def print_lost(client: Client, volumes: Iterable[Json]) -> None:
    """Print the remedies for volumes that have lost their node."""
    print_problems(filter(None, (find_volume(client, volume["Name"]) for volume in volumes)))


def _texts(client: Client, path: str, field: str) -> list[str]:
    return list((unless_not_found(client.get, path) or {}).get(field) or ())
