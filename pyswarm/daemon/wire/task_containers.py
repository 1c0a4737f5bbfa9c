"""The parts of Docker's list of containers that follow from a task."""

from collections.abc import Iterable, Mapping

from core.model import Mount, MountType, PortConfig, Task
from pyswarm.daemon.wire.json_types import Json
from pyswarm.daemon.wire.mounts import show_mount


def show_listed_ports(ports: Iterable[PortConfig]) -> list[Json]:
    return [
        {
            "IP": "0.0.0.0",  # noqa: S104
            "PrivatePort": port.target_port,
            "PublicPort": port.published_port,
            "Type": port.protocol.name.lower(),
        }
        for port in ports
    ]


def show_mount_points(mounts: Iterable[Mount]) -> list[Json]:
    return [
        {
            "Type": show_mount(mount)["Type"],
            "Name" if mount.type is MountType.VOLUME else "Source": mount.source,
            "Destination": mount.target,
            "RW": not mount.read_only,
        }
        for mount in mounts
    ]


def show_endpoints(task: Task, names: Mapping[str, str], is_running: bool) -> Json:
    """Return the container's networks. `names` has their names by their ids."""
    found: dict[str, Json] = {name: {} for name in task.spec.node_networks}
    for each in task.addresses if is_running else ():
        address, _, length = each.address.partition("/")
        keys = ("GlobalIPv6Address", "GlobalIPv6PrefixLen") if ":" in address else ("IPAddress", "IPPrefixLen")
        endpoint = found.setdefault(names.get(each.network_id, each.network_id), {"NetworkID": each.network_id})
        endpoint.update(zip(keys, (address, int(length or 0)), strict=True))
    return found
