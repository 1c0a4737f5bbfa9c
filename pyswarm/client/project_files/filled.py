"""Chooses the archive for the mounts of a volume that has data, and says what stands in the way of its edits."""

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from core.docker.file_versions import Versions, is_only_data
from core.docker.images import is_cluster_image
from core.docker.project_files import CONTENT_LABEL, FILES_LABEL
from core.errors import FailedPrecondition, ResourceExhausted
from core.words import pluralize, shortened
from pyswarm.client.project_files.archive import Tree
from pyswarm.client.project_files.deployed import ClusterState, Deployed
from pyswarm.client.project_files.edits import Edits, find_edits, path_of
from pyswarm.client.project_files.sources import Sources
from pyswarm.client.project_files.upload import Archive
from pyswarm.common import api

_LONGEST_LIST = 400


class Delivery(NamedTuple):
    """The edited source files that an archive brings to a volume."""

    volume: str
    archive: str
    versions: Versions
    paths: Mapping[str, str]
    """As a compose file would write them, by their keys."""

    def missed(self, found: api.ComparedVolume) -> list[str]:
        """Return the paths that a node has not replaced, because tasks have changed them after the comparison."""
        given = [node["Versions"] for node in found["Nodes"] if node["HasRecord"] and node["Archive"] == self.archive]
        keys = {key for versions in given for key in self.versions if versions.get(key) != self.versions[key]}
        return sorted(self.paths[key] for key in keys)


class VolumeContent(NamedTuple):
    files: str
    """The reference of the archive; empty if there is none."""
    labels: Mapping[str, str]
    meaning: str
    """Words that follow the volume's name in a plan."""
    first_files: str = ""
    """The archive for the mounts that have only data."""
    versions: Versions | None = None
    """The volume's files after the deployment; None if they were not compared."""
    stays: bool = False
    """Whether each deployed mount keeps its archive."""
    refusal: str = ""
    warnings: Sequence[str] = ()
    delivery: Delivery | None = None

    def for_mount(self, subpath: str, deployed: api.Mount, volume: str) -> tuple[str, dict[str, str]]:
        """Return the archive and the labels for a mount. `deployed` is the service's present mount at its target."""
        has_only_data = self.versions is not None and is_only_data(subpath, self.versions)
        files = self.first_files if has_only_data else self.files
        if deployed.get("Source") == volume and (self.stays or deployed.get("Files", "") == files):
            return deployed.get("Files", ""), _content_labels(deployed["VolumeOptions"].get("Labels") or {})
        return files, dict(self.labels)


class _Unreachable(Exception):
    """No node with the volume responds. The text has the reasons."""


class FilledVolume:
    """`path` is the volume's folder or file, as the compose file writes it. `archive` adds a tree to the deployment."""

    def __init__(
        self, name: str, path: str, deployed: Deployed, state: ClusterState, archive: Callable[[Tree], Archive]
    ) -> None:
        self._name, self._path, self._state, self._archive = name, path, state, archive
        mounts = deployed.mounts_of_volume(name)
        self._mounted = {mount.get("Files", "") for mount in mounts}
        labels = _content_labels(mounts[0]["VolumeOptions"].get("Labels") or {} if mounts else deployed.volumes[name])
        first = self._if_stored(labels.get(FILES_LABEL, ""))
        # After a removal of the stack, the first archive would undo the later ones.
        files = mounts[0].get("Files", "") if mounts else ""
        self._unchanged = VolumeContent(files, labels, "which keeps its data", first, stays=True)

    def content(self, sources: Sources) -> VolumeContent | None:
        """Return None if no task has used the volume yet. Raises the errors of `Sources`."""
        try:
            nodes = self._ask(())
            if not nodes:
                return None
            if not any(node["HasRecord"] for node in nodes) and self._is_deployed(sources):
                return self._unchanged._replace(files=self._unchanged.files or self._unchanged.first_files)
            edits = find_edits(sources, nodes, self._ask)
        except _Unreachable as error:
            refusal = (
                f"{self._path} has changed, and cannot be compared with volume {self._name}: {error}. Start that node, "
                "or name only other services"
            )
            return self._unchanged._replace(refusal="" if self._is_deployed(sources) else refusal)
        if edits.conflicts:
            return self._unchanged._replace(refusal=self._refusal(edits.conflicts, sources))
        content = self._with_edits(edits, nodes, sources)
        if not edits.passed_over:
            return content
        warning = (
            f"volume {self._name} keeps what its tasks have written, and does not get these paths, which Git does not "
            f"track: {self._listed(edits.passed_over, sources)}. To deploy one, add "
            f"`{self._flag(edits.passed_over[0], sources)}`"
        )
        return content._replace(warnings=[warning])

    def _with_edits(self, edits: Edits, nodes: Sequence[api.VolumeFiles], sources: Sources) -> VolumeContent:
        compared = self._unchanged._replace(versions=edits.wanted, stays=False)
        changed = len(edits.written) + len(edits.deleted)
        if not changed:
            archives = {node["Archive"] for node in nodes if node["HasRecord"]}
            if not archives:
                return self._unchanged
            if len(archives) == 1 and (files := self._if_stored(min(archives))):
                return compared._replace(files=files)
        files = self._archive(edits.tree).reference
        labels = {**compared.labels, CONTENT_LABEL: edits.tree._replace(update=None).fingerprint()}
        paths = {key: self._shown(path_of(key), sources) for key in edits.written if sources.is_source(path_of(key))}
        delivery = Delivery(self._name, files, {key: edits.wanted[key] for key in paths}, paths)
        meaning = f"which keeps its data and gets {changed:,} edited {pluralize(changed, 'path')}"
        return compared._replace(files=files, labels=labels, meaning=meaning, delivery=delivery)

    def _ask(self, keys: Sequence[str]) -> Sequence[api.VolumeFiles]:
        found = self._state.compare(self._name, keys)
        if found["Unreachable"] and not found["Nodes"]:
            raise _Unreachable("; ".join(found["Unreachable"]))
        return found["Nodes"]

    def _if_stored(self, files: str) -> str:
        is_stored = files in self._mounted or (is_cluster_image(files) and self._state.is_stored(files))
        return files if is_stored else ""

    def _is_deployed(self, sources: Sources) -> bool:
        """Return whether the project has no files, or those of the last deployment."""
        fingerprint = self._unchanged.labels.get(CONTENT_LABEL)
        try:
            tree = sources.read(holds_data=fingerprint is None)
            return len(tree.entries) == 1 or tree.fingerprint() == fingerprint
        except OSError, ResourceExhausted, FailedPrecondition:
            return False

    def _refusal(self, conflicts: Sequence[PurePosixPath], sources: Sources) -> str:
        return (
            f"changed both here and in volume {self._name}: {self._listed(conflicts, sources)}. Merge the node's "
            f"version, which `{sources.copy_command(conflicts[0])}` fetches, and add "
            f"`{self._flag(conflicts[0], sources)}`, which sets that version aside"
        )

    def _flag(self, name: PurePosixPath, sources: Sources) -> str:
        return f"--leave-data {shlex.quote(self._shown(name, sources))}"

    def _listed(self, names: Iterable[PurePosixPath], sources: Sources) -> str:
        return shortened(", ".join(self._shown(name, sources) for name in names), _LONGEST_LIST)

    def _shown(self, name: PurePosixPath, sources: Sources) -> str:
        return self._path if sources.is_file else f"{self._path}/{name}"


def _content_labels(labels: Mapping[str, str]) -> dict[str, str]:
    return {key: labels[key] for key in (CONTENT_LABEL, FILES_LABEL) if key in labels}
