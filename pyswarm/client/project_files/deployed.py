"""Finds where a deployed stack has the data of its project's paths, and whether a deployment would leave it behind."""

from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from core.docker.images import PROJECT_PATH
from core.docker.project_files import FILES_LABEL
from core.settings.labels import STACK
from pyswarm.client.compose.names import scoped
from pyswarm.client.project_files.layout import Content, Use
from pyswarm.client.project_files.written_copies import Fetch
from pyswarm.common import api


class ClusterState(NamedTuple):
    services: Sequence[api.Service]
    """The stack's present services."""
    volumes: Sequence[api.Volume]
    """All volumes, also those without a home."""
    paths: Sequence[api.HostPath]
    """The stored paths of nodes."""
    is_stored: Callable[[str], bool]
    """Returns whether the cluster has the archive with this reference."""
    compare: Callable[[str, Sequence[str]], api.ComparedVolume]
    """Returns the versions at these keys in the volume with this name; without keys, those that it was given."""
    fetch_copies: Fetch
    pins: bool
    """Whether volumes need the placement `pin`, because the default would start their tasks without their data."""


class Loss(NamedTuple):
    text: str
    """Which data a mount would leave behind, and how to keep it."""
    replaced: str = ""
    """The volume that a copy would replace."""


class Deployed(NamedTuple):
    mounts: Mapping[tuple[str, PurePosixPath], api.Mount]
    """The mounts of the stack's services, by service and target."""
    volumes: Mapping[str, Mapping[str, str]]
    """The labels of all volumes in the cluster that may have data, by name. Empty where they are unknown."""
    folders: Mapping[str, str]
    """The names of the stack's volumes that may have data, by the project's path."""
    on_nodes: Mapping[tuple[str, PurePosixPath], str]
    """The paths on nodes that the stack's services have written, also before a removal, by service and target."""

    @classmethod
    def of(
        cls,
        stack: str,
        services: Sequence[api.Service],
        volumes: Sequence[api.Volume],
        paths: Sequence[api.HostPath],
        kept: Collection[str],
    ) -> Deployed:
        """`volumes` include those without a home. `paths` are the nodes' stored paths; the file still mounts `kept`."""
        mounts = {
            (service["Spec"]["Name"], PurePosixPath(mount["Target"])): mount
            for service in services
            for mount in mounts_of(service["Spec"])
        }
        on_nodes = {
            (service, PurePosixPath(target)): path["Path"]
            for path in paths
            for service, target in path["Targets"].items()
            if service.startswith(scoped(stack, ""))
        }
        on_nodes |= {
            key: item["Source"] for key, item in mounts.items() if _is_on_node(item) and not item.get("ReadOnly")
        }
        in_mounts = {mount.get("Source"): mount.get("VolumeOptions", {}).get("Labels") for mount in mounts.values()}
        found = {item["Name"]: in_mounts.get(item["Name"]) or {} for item in volumes if not item["Bound"]}
        for volume in (item for item in volumes if item["Bound"]):
            if volume["HasData"]:
                found[volume["Name"]] = in_mounts.get(volume["Name"]) or volume["Labels"]
            else:
                found.pop(volume["Name"], None)
        own = {name: labels for name, labels in found.items() if labels.get(STACK) == stack and PROJECT_PATH in labels}
        left = {key: path for key, path in on_nodes.items() if path not in kept}
        return cls(mounts, found, {labels[PROJECT_PATH]: name for name, labels in own.items()}, left)

    def is_copied(self, path: str) -> bool:
        return any(_is_copy(mount) and mount["ProjectPath"] == path for mount in self.mounts.values())

    def mounts_of_volume(self, volume: str) -> list[api.Mount]:
        """Return the services' mounts of a volume. Those with a later archive than its first come first."""
        mounts = (mount for mount in self.mounts.values() if mount.get("Source") == volume and "VolumeOptions" in mount)
        first = self.volumes[volume].get(FILES_LABEL, "")
        return sorted(mounts, key=lambda mount: mount.get("Files", "") in ("", first))

    def loss_of(self, use: Use, new: tuple[str, str] | None, covering: str) -> Loss | None:
        """Return which data the mount would leave behind, if any.

        `new` is the mount's volume and subpath; None for a copy. `covering` names an existing volume that has the path.
        """
        old = self.mounts.get((use.service, use.target)) or {}
        if node_path := self._node_path(use, old, covering):
            return Loss(
                f"the stack was deployed on a node, and has the data of {use.path} in {node_path} there. To keep it, "
                f"deploy on that node, or write {node_path} in the file. Or copy the data to this machine"
            )
        had_volume = old.get("ProjectPath") and old["Type"] == "volume" and old["Source"] in self.volumes
        if had_volume and old["ProjectPath"] != use.path:
            return Loss(
                f"the data at {use.target} is in volume {old['Source']}, which belongs to {old['ProjectPath']}. "
                f"To keep it, write {old['ProjectPath']} in the file"
            )
        if had_volume and new is not None and new != (old["Source"], old["VolumeOptions"].get("Subpath", "")):
            return Loss(
                f"the data at {use.target} is in volume {old['Source']}. To keep it, undo the move of the project"
            )
        is_replaced = had_volume or (covering and use.content is not Content.FILE and not self.is_copied(use.path))
        if is_replaced and new is None:
            volume = covering or old["Source"]
            return Loss(
                f"volume {volume} may have data that tasks have written to {use.path}, and the files of this machine "
                "would take its place. To keep the data, remove `:ro`",
                volume,
            )
        if _is_copy(old) and use.content is Content.MISSING and not covering:
            return Loss(
                f"the service has the files of {old['ProjectPath']} at {use.target}, but {use.source} is missing"
            )
        return None

    def has_copied_file(self, use: Use) -> bool:
        """Return whether the service has a copy of a single file at the target. A copied folder is always read-only."""
        old = self.mounts.get((use.service, use.target)) or {}
        return _is_copy(old) and (not old.get("ReadOnly") or use.looks_like_file)

    def writable_copy(self, service: str, target: str) -> str:
        """Return the archive of a mount that gives each task a file of its own to write; else an empty text."""
        old = self.mounts.get((service, PurePosixPath(target))) or {}
        return old["Files"] if _is_copy(old) and not old.get("ReadOnly") else ""

    def paths_in(self, volume: str) -> set[str]:
        """Return the project's path that a volume belongs to, and those that the stack's services mount from it."""
        mounted = {mount.get("ProjectPath", "") for mount in self.mounts.values() if mount.get("Source") == volume}
        return (mounted | {self.volumes[volume].get(PROJECT_PATH, "")}) - {""}

    def loss_on_node(self, service: str, target: str, overlapping: str, exists: bool) -> str:
        """Return the text of a `Loss` for a mount that would get a path on a node; empty if there is none.

        `overlapping` names an existing volume that has the path or a part of it. `exists` is whether the client has it.
        """
        old = self.mounts.get((service, PurePosixPath(target))) or {}
        keep = "To keep it, add `--project-paths copy`"
        if _is_on_node(old):
            return ""
        if old.get("ProjectPath") and old["Source"] in self.volumes:
            overlapping = old["Source"]
        if _is_copy(old):
            return "" if exists else f"the service has a copy of {old['ProjectPath']}, which is missing here. {keep}"
        return (
            overlapping and f"the stack was deployed from elsewhere, and has this data in volume {overlapping}. {keep}"
        )

    def _node_path(self, use: Use, old: api.Mount, covering: str) -> str:
        """Return the path on a node in which the mount has had data that the client may lack."""
        if _is_on_node(old) and (not old.get("ReadOnly") or use.content.is_nothing):
            return old["Source"]
        if old or covering or self.is_copied(use.path):
            return ""
        # The service or the target may have a new name.
        ending = use.path.lstrip(".~")
        similar = (path for path in self.on_nodes.values() if ending and path.endswith(ending))
        return self.on_nodes.get((use.service, use.target)) or next(similar, "")


def mounts_of(spec: api.ServiceSpec) -> list[api.Mount]:
    return spec["TaskTemplate"]["ContainerSpec"].get("Mounts") or []


def _is_on_node(mount: api.Mount) -> bool:
    return mount.get("Type") == "bind" and not mount.get("Files")


def _is_copy(mount: api.Mount) -> bool:
    return bool(mount.get("Type") == "bind" and mount.get("Files"))
