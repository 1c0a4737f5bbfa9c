"""Looks up the volumes of services, stacks and nodes."""

from collections.abc import Iterable, Sequence

from core.settings.labels import STACK
from core.settings.stacks import is_in_stack
from core.settings.volumes import Policy
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.reads import Read
from pyswarm.common import api

VOLUMES = ApiPath[list[api.Volume]]("/pyswarm/volumes")


def volumes_on(client: Client, node_id: str) -> list[api.Volume]:
    """Return the volumes that are bound to the node."""
    found = client.get(VOLUMES, {"filters": {"node": {node_id: True}}})
    return [volume for volume in found if volume["NodeID"] == node_id and volume["Placement"] != Policy.ANY]


def volumes_used_by(client: Client, services: Sequence[api.Service]) -> list[api.Volume]:
    """Return the named volumes of the services, bound or not."""
    names = {service["Spec"]["Name"]: True for service in services if named_volumes(service["Spec"])}
    found = client.get(VOLUMES, {"filters": {"service": names}, "all": True}) if names else []
    return [volume for volume in found if names.keys() & volume["Services"]]


def volumes_of_stack(client: Client, stack: str, services: Sequence[api.Service]) -> list[api.Volume]:
    """Return the volumes of the stack's services, and its bound volumes that no service uses any more."""
    used = volumes_used_by(client, services)
    labelled = client.get(VOLUMES, {"filters": {"label": {f"{STACK}={stack}": True}}})
    return [*used, *(volume for volume in labelled if not volume["Services"])]


def placement_reads(specs: Iterable[api.ServiceSpec]) -> list[Read[api.VolumeNotes]]:
    """Return the requests that ask where the volumes of services with these specs are or would be."""
    return [Read("/pyswarm/services/volumes", body=spec) for spec in specs if named_volumes(spec)]


def problem_reads(specs: Iterable[api.ServiceSpec]) -> list[Read[api.VolumeNotes]]:
    """Return the requests that ask what is wrong with the volumes of existing services."""
    return [Read(f"{path_to('/pyswarm/services', spec['Name'])}/volumes") for spec in specs if named_volumes(spec)]


def own_volumes(stack: str, services: Sequence[api.Service], volumes: Sequence[api.Volume]) -> list[str]:
    """Return the names of the `volumes` that are the stack's own, and that only its `services` use."""
    mounts = [mount for service in services for mount in named_volumes(service["Spec"])]
    # The mount of an external volume has no labels, and only its mounts have those of a volume without a home.
    labels = [(mount["Source"], (mount.get("VolumeOptions") or {}).get("Labels") or {}) for mount in mounts]
    labels += [(volume["Name"], volume["Labels"]) for volume in volumes if volume["Bound"]]
    own = {name for name, _ in labels} - {name for name, found in labels if not is_in_stack(stack, name, found)}
    users = {service["Spec"]["Name"] for service in services}
    return sorted(own & {volume["Name"] for volume in volumes if users.issuperset(volume["Services"])})
