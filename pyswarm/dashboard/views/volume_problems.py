"""The problems that services have with their volumes, such as other driver options than the service asks for."""

from collections.abc import Iterable

from pyswarm.dashboard.cluster import Cluster, Json
from pyswarm.dashboard.views.volume_table import volumes_of

_MAX_CHECKED = 20


def volume_reads(services: Iterable[Json]) -> list[str]:
    """Return the paths of the API calls that check the volumes of some of the services.

    Services with driver options come first, because the list of volumes has the problems of most other services.
    """
    users = sorted(filter(_named_volumes, services), key=lambda service: not _has_driver(service))
    return [_path(service) for service in users[:_MAX_CHECKED]]


def volume_problems(cluster: Cluster, service: Json) -> list[str]:
    """Return the problems that are known from `volume_reads`."""
    return list(cluster.responses.get(_path(service), {}).get("Problems", ()))


def without_repeats(cluster: Cluster, service: Json, texts: Iterable[str]) -> list[str]:
    """Return the texts without the problems of the service's volumes, which the pages list under each volume."""
    listed = [problem for volume in volumes_of(cluster, [service]) for problem in volume["Problems"]]
    found = list(texts)
    for problem in listed:
        found = [text.replace(f": {problem}", "") for text in found if text != problem]
    return list(dict.fromkeys(found))


def _path(service: Json) -> str:
    return f"/pyswarm/services/{service['ID']}/volumes"


def _named_volumes(service: Json) -> list[Json]:
    mounts = service["Spec"]["TaskTemplate"]["ContainerSpec"].get("Mounts") or ()
    return [mount for mount in mounts if mount.get("Type") == "volume" and mount.get("Source")]


def _has_driver(service: Json) -> bool:
    return any((mount.get("VolumeOptions") or {}).get("DriverConfig") for mount in _named_volumes(service))
