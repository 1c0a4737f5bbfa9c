"""The two checks of a deployment that version 0.4.0 made in the client, for daemons of that version and earlier.

Add no check here: manager.hazards has the rules. Delete this module when support for version 0.4.0 ends.
"""

from collections.abc import Iterable, Iterator
from posixpath import normpath

from core.settings.hazards import SHARE_DATA, HazardCode, on_foreign_volume, on_unnamed_volume
from core.settings.labels import STACK
from pyswarm.client.connection import Client
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.lookups import filters_for, services_by_name
from pyswarm.client.workloads import main_of
from pyswarm.common import api


def hazards_in_client(client: Client, proposal: api.Proposal) -> list[api.Hazard]:
    return [*_foreign_volumes(client, proposal), *_unnamed_volumes(client, proposal)]


def _foreign_volumes(client: Client, proposal: api.Proposal) -> Iterator[api.Hazard]:
    defined = _defining_stacks(proposal.get("Services", ()))
    if "Deployment" not in proposal or not defined:
        return
    stack = proposal["Deployment"]["Stack"]
    may_refuse = proposal["Deployment"]["Safe"] and not proposal.get("ShareData")
    owners = _defining_stacks(service["Spec"] for service in client.get("/services"))
    for name in sorted(defined.keys() & owners.keys()):
        if others := owners[name] - {stack}:
            message = on_foreign_volume(min(others), name)
            refusal = SHARE_DATA if may_refuse and stack not in owners[name] else ""
            yield api.Hazard(Code=HazardCode.FOREIGN_VOLUME, Message=message, Refusal=refusal, Service="", Volume=name)


def _defining_stacks(specs: Iterable[api.ServiceSpec]) -> dict[str, set[str]]:
    """Return the stacks that define each volume, by its name. The mount of an external volume has no labels."""
    stacks: dict[str, set[str]] = {}
    for spec in specs:
        for mount in named_volumes(spec):
            labels = (mount.get("VolumeOptions") or {}).get("Labels") or {}
            if STACK in labels:
                stacks.setdefault(mount["Source"], set()).add(labels[STACK])
    return stacks


def _unnamed_volumes(client: Client, proposal: api.Proposal) -> Iterator[api.Hazard]:
    restarted = [spec for spec in proposal.get("Services", ()) if spec["Name"] in proposal.get("Restarted", ())]
    if not restarted:
        return
    declared = _image_volumes(client, restarted[0]["Labels"][STACK])
    for spec in restarted:
        if main_of(spec):  # a sidecar may have the volumes of its main task
            continue
        for path in sorted(declared.get(spec["Name"], set()) - _targets(spec)):
            message = on_unnamed_volume(spec["Name"], path)
            yield api.Hazard(Code=HazardCode.UNNAMED_VOLUME, Message=message, Refusal="", Service="", Volume="")


def _image_volumes(client: Client, stack: str) -> dict[str, set[str]]:
    """Return the paths of the volumes that the images of the stack's running tasks declare, by the service's name."""
    by_service_id = {
        task["ServiceID"]: task["Status"].get("ContainerStatus", {}).get("ImageVolumes", ())
        for task in client.get("/tasks", {"filters": {**filters_for(stack), "desired-state": {"running": True}}})
        if task["Status"]["State"] == "running"
    }
    services = services_by_name(client, stack)
    return {name: set(map(normpath, by_service_id.get(service["ID"], ()))) for name, service in services.items()}


def _targets(spec: api.ServiceSpec) -> set[str]:
    container = spec["TaskTemplate"]["ContainerSpec"]
    targets = [mount["Target"] for mount in container.get("Mounts") or ()]
    tmpfs = (container.get("RunOptions") or {}).get("Tmpfs")
    if isinstance(tmpfs, list):
        targets += [str(text).partition(":")[0] for text in tmpfs]
    return set(map(normpath, targets))
