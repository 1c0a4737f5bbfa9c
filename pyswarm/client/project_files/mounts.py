"""Replaces a stack's bind mounts of project paths by copies and volumes."""

import os
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path, PurePosixPath
from typing import NamedTuple, NoReturn

from core.docker.images import CLUSTER_REGISTRY, PROJECT_PATH
from core.docker.project_files import CONTENT_LABEL, FILES_LABEL, SINGLE_FILE_LABEL
from core.errors import ResourceExhausted
from core.settings import quorum
from core.settings.volumes import GROUP, PLACEMENT, SHARING, Policy, Sharing
from core.units import format_size
from core.words import pluralize, shortened
from pyswarm.client.compose.binds import Bind, subject
from pyswarm.client.compose.names import labelled
from pyswarm.client.project_files.archive import MountPoints, Tree, empty_folder, folder_with, scan
from pyswarm.client.project_files.deployed import ClusterState, Deployed, mounts_of
from pyswarm.client.project_files.filled import Delivery, FilledVolume, VolumeContent
from pyswarm.client.project_files.layout import Content, Use, groups_of, hidden_paths, place, unused_paths, volume_name
from pyswarm.client.project_files.sources import Sources, is_empty
from pyswarm.client.project_files.upload import Archive, archive_of
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.common.references import file_references

_ON_NODE = "write an absolute path, which means a path on the node"


class Copied(NamedTuple):
    archives: Sequence[Archive] = ()
    """What the cluster must have before a service changes."""
    notes: Sequence[str] = ()
    """A line of `stack plan` for each mount that has no warning."""
    warnings: Sequence[str] = ()
    refusals: Sequence[tuple[Bind, str]] = ()
    """The mounts whose edits cannot be deployed, with the reasons. Other services can be deployed alone."""
    deliveries: Sequence[Delivery] = ()

    def check(self, services: Collection[str]) -> None:
        """Raise StackError if one of the services with these names cannot get its edited files."""
        for bind, reason in self.refusals:
            if bind.service in services:
                bind.section.fail("", reason)


class Conversion:
    """Changes the mounts in `services`. Raises StackError.

    `binds` are the mounts of project paths. `existing` maps the folders that have a volume to their project paths.
    `forced` are the absolute paths of `--leave-data`.
    """

    def __init__(
        self,
        stack: str,
        services: Sequence[api.ServiceSpec],
        binds: Sequence[Bind],
        state: ClusterState,
        deployed: Deployed,
        existing: Mapping[PurePosixPath, str],
        forced: Collection[PurePosixPath],
    ) -> None:
        self._archives: dict[str, Archive] = {}
        self._warnings: dict[str, None] = {}
        self._stack, self._deployed, self._existing = stack, deployed, existing
        self._state, self._forced = state, forced
        self._settings = {PLACEMENT: Policy.PIN.value} if state.pins else {}
        self._services = {service["Name"]: service for service in services}
        self._binds = {_use_of(bind): bind for bind in binds}
        self._paths = {use.source: use.path for use in self._binds} | dict(existing)
        self._targets = {name: _targets_of(service) for name, service in self._services.items()}
        self._placed = place(list(self._binds), existing, self._targets)
        self._files = {use.source for use in self._binds if use.content is Content.FILE}
        self._files |= {item for item in existing if SINGLE_FILE_LABEL in deployed.volumes.get(self._name(item), ())}
        for use, _, _ in self._placed:
            self._targets[use.service][use.target] = use.source not in self._files
        self._volumes: dict[PurePosixPath, tuple[dict[str, str], VolumeContent]] = {}
        self._copies: dict[object, tuple[str, str]] = {}

    def check(self, abandoned: Collection[str]) -> None:
        """Refuse mounts that would lose data, except those of the `abandoned` paths. This reads no file."""
        for use, folder, outer in self._placed:
            if outer is not None or use.path in abandoned:
                continue
            old = self._deployed.mounts.get((use.service, use.target), {})
            is_empty_copy = folder is None and use.content is Content.MISSING
            if is_empty_copy and old.get("Files") == self._copy(use)[0]["Files"]:
                continue
            around = [item for item in self._existing if use.source.is_relative_to(item)]
            covering = self._name(max(around)) if around else ""
            if use.content is Content.MISSING and not covering and self._deployed.has_copied_file(use):
                _refuse_missing(self._binds[use])
            new = (self._name(folder), self._subpath(use, folder)) if folder is not None else None
            if loss := self._deployed.loss_of(use, new, covering):
                again = ". The flag is needed again after each `stack rm`, until you run "
                refuse_loss(self._binds[use], loss.text, loss.replaced and again + self._removal(loss.replaced))

    def apply(self) -> Copied:
        users: dict[tuple[str, PurePosixPath, str], list[str]] = {}
        for use, folder, outer in self._placed:
            bind = self._binds[outer or use]
            with _read_errors(bind, is_written=folder is not None):
                mount, meaning = self._copy(use) if folder is None else self._part_of_volume(use, folder)
            mount |= {"Target": str(use.target), "ProjectPath": use.path, **omit_zero(ReadOnly=use.read_only)}
            mounts = mounts_of(self._services[use.service])
            if outer is None:
                mounts[[PurePosixPath(old["Target"]) for old in mounts].index(use.target)] = mount
            else:
                mounts.append(mount)
            if folder is not None or not self._is_absent(use):
                users.setdefault((use.path, use.target, meaning), []).append(use.service)
        notes = [f"{subject(names)} {path} at {target}: {meaning}" for (path, target, meaning), names in users.items()]
        contents = {folder: content for folder, (_, content) in self._volumes.items()}
        refusals = [
            (self._binds[outer or use], contents[folder].refusal)
            for use, folder, outer in self._placed
            if folder is not None and contents[folder].refusal
        ]
        deliveries = [content.delivery for content in contents.values() if content.delivery is not None]
        return Copied(list(self._archives.values()), notes, list(self._warnings), refusals, deliveries)

    def _name(self, folder: PurePosixPath) -> str:
        return volume_name(self._stack, self._paths[folder])

    def _removal(self, volume: str) -> str:
        """Return the command that removes a volume, and what it deletes."""
        placed = {use.path for use, folder, _ in self._placed if folder is not None and self._name(folder) == volume}
        paths = ", ".join(f"`{path}`" for path in sorted(placed | self._deployed.paths_in(volume)))
        return f"`pyswarm volume rm {volume}`, which DELETES all that tasks have written to {paths}"

    def _subpath(self, use: Use, folder: PurePosixPath) -> str:
        return folder.name if folder in self._files else "/".join(use.source.relative_to(folder).parts)

    def _is_absent(self, use: Use) -> bool:
        return use.content is Content.MISSING and all(item.outer != use for item in self._placed)

    def _copy(self, use: Use) -> tuple[api.Mount, str]:
        """Return the mount of a copy, and what it means."""
        root, points = Path(use.source), self._mount_points(use, use.source)
        if self._is_absent(use):
            # Compose creates a folder even in place of a file, where it is always a mistake.
            if not self._binds[use].creates or use.looks_like_file or root.is_symlink():
                _refuse_missing(self._binds[use])
            empty = f"{use.service} gets an empty folder at {use.target}"
            self._warnings[f"{root} does not exist, so {empty}: create the folder, or remove the mount"] = None
        deployed = self._deployed.mounts.get((use.service, use.target), {}).get("Files", "")
        key = (root, frozenset(points.items()), deployed)
        if key not in self._copies:
            tree = empty_folder(root) if use.content is Content.MISSING else scan(root, points)
            copy = tree.portable().with_mount_points(points)
            if not self._keeps_modes(use.path, copy, deployed):
                copy = copy.protected()
            archive = self._archive(use.path, copy)
            self._copies[key] = archive.reference, f"a copy that is deployed with the stack ({_amount(tree)})"
        files, meaning = self._copies[key]
        # No node has this source. So a task fails if a client has dropped `Files`.
        source = f"/{CLUSTER_REGISTRY}/{volume_name(self._stack, use.path)}"
        # Tasks share the files, so `Z` would lock all but one out.
        relabels = self._binds[use].section.section("bind").text("selinux")
        options: api.Mount = {"BindOptions": {"SELinux": "z"}} if relabels else {}
        return {"Type": "bind", "Source": source, "Files": files, **options}, meaning

    def _keeps_modes(self, path: str, tree: Tree, deployed: str) -> bool:
        """Return whether the service has these files with wider modes, as up to version 0.4.0. It must not restart."""
        if not deployed or tree == tree.protected():
            return False
        return archive_of(self._stack, path, tree).reference == deployed

    def _part_of_volume(self, use: Use, folder: PurePosixPath) -> tuple[api.Mount, str]:
        if folder not in self._volumes:
            self._volumes[folder] = self._volume(folder)
        name, subpath = self._name(folder), self._subpath(use, folder)
        settings, content = self._volumes[folder]
        files, labels = content.for_mount(subpath, self._deployed.mounts.get((use.service, use.target), {}), name)
        options: api.VolumeOptions = {"NoCopy": True, "Labels": labels | settings, **omit_zero(Subpath=subpath)}
        mount: api.Mount = {"Type": "volume", "Source": name, "VolumeOptions": options, **omit_zero(Files=files)}
        meaning = f"volume {name}, {content.meaning}"
        return mount, meaning if use.source == folder else f"{subpath} in {meaning}"

    def _volume(self, folder: PurePosixPath) -> tuple[dict[str, str], VolumeContent]:
        """Return the labels of a folder's volume that do not depend on its content, and the content."""
        uses = [item.use for item in self._placed if item.folder == folder]
        content = self._content(folder, {use: hidden_paths(use, self._targets[use.service]) for use in uses})
        labels = labelled(self._stack, {PROJECT_PATH: self._paths[folder], **self._settings})
        if folder in self._files:
            labels[SINGLE_FILE_LABEL] = "true"
        if group := next((group for group in groups_of(self._placed) if folder in group), None):
            labels[GROUP] = min(map(self._name, group))
        meaning = content.meaning
        if any(_needs_several_nodes(self._services[use.service]) for use in uses):
            meaning += "; tasks on different nodes have separate ones"
        elif any(_size_of(self._services[use.service]) > 1 for use in uses if not use.read_only):
            labels[SHARING] = Sharing.ALL.value
            meaning += "; all replicas run on its node"
        return labels, content._replace(meaning=meaning)

    def _content(self, folder: PurePosixPath, mounts: Mapping[Use, Collection[PurePosixPath]]) -> VolumeContent:
        name, path = self._name(folder), self._paths[folder]
        sources = Sources(Path(folder), folder in self._files, mounts, self._forced)
        content = None
        if name in self._deployed.volumes:
            volume = FilledVolume(name, path, self._deployed, self._state, partial(self._archive, path))
            content = volume.content(sources)
        content = content or self._first_content(folder, mounts, sources)
        self._warnings |= dict.fromkeys(content.warnings)
        return content

    def _first_content(
        self, folder: PurePosixPath, mounts: Mapping[Use, Collection[PurePosixPath]], sources: Sources
    ) -> VolumeContent:
        root, path = Path(folder), self._paths[folder]
        if not os.path.lexists(root):
            tree = empty_folder(root)
        elif folder in self._files:
            tree = folder_with(root)
        else:
            tree = scan(root, [item.relative_to(folder) for item in unused_paths(mounts)])
        labels = {}
        meaning = "which starts empty"
        if len(tree.entries) > 1:
            labels[CONTENT_LABEL] = sources.read().fingerprint()
            meaning = f"filled from {path} ({_amount(tree)})"
        for use in mounts:
            if use.read_only:
                tree = tree.with_mount_points(self._mount_points(use, folder))
        if tree != empty_folder(root):
            labels[FILES_LABEL] = self._archive(path, tree).reference
        return VolumeContent(labels.get(FILES_LABEL, ""), labels, meaning)

    def _mount_points(self, use: Use, root: PurePosixPath) -> MountPoints:
        """Return the outermost of the service's mounts inside `use`, relative to the client's folder `root`."""
        inside = {target: kind for target, kind in self._targets[use.service].items() if use.target in target.parents}
        return {
            use.source.relative_to(root) / target.relative_to(use.target): kind
            for target, kind in inside.items()
            if inside.keys().isdisjoint(target.parents)
        }

    def _archive(self, path: str, tree: Tree) -> Archive:
        if tree.skipped:
            names = shortened(", ".join(map(str, tree.skipped)), 200)
            self._warnings[f"sockets, pipes and devices in {path} are not deployed: {names}"] = None
        if tree.has_world_writable_file():
            self._warnings[
                f"{path} is deployed with world-writable files, which some programs ignore or refuse. Unless tasks "
                f"need that mode, run `chmod -R go-w {path}` first"
            ] = None
        archive = archive_of(self._stack, path, tree)
        return self._archives.setdefault(archive.reference, archive)


def refuse_loss(bind: Bind, loss: str, ending: str = "") -> None:
    if loss:
        way_out = f"To continue without that data, which is not deleted, add `--leave-data {bind.path}`"
        bind.section.fail("", f"{loss}. {way_out}{ending}")


def _refuse_missing(bind: Bind) -> NoReturn:
    bind.section.fail("", f"{bind.source} does not exist: create it, or {_ON_NODE}")


def _use_of(bind: Bind) -> Use:
    if "{{" in bind.path + bind.target:
        bind.section.fail("", f"a path that is copied cannot have a template: use a named volume, or {_ON_NODE}")
    with _read_errors(bind, is_written=False):
        content = _content_of(bind)
    if "shared" in (propagation := bind.section.section("bind").text("propagation")) or "slave" in propagation:
        bind.section.fail("", f"the propagation {propagation} has no meaning for a copy of {bind.path}: {_ON_NODE}")
    source, target = PurePosixPath(bind.source), PurePosixPath(bind.target)
    return Use(bind.service, bind.path, source, target, bind.read_only, content)


def _content_of(bind: Bind) -> Content:
    """Raises OSError."""
    try:
        mode = os.stat(bind.source).st_mode
    except FileNotFoundError:
        return Content.MISSING
    except PermissionError:  # it is inside a database's folder, which may have a volume already
        return Content.FOLDER
    if stat.S_ISDIR(mode):
        return Content.EMPTY if is_empty(bind.source) else Content.FOLDER
    if not stat.S_ISREG(mode):
        bind.section.fail("", f"{bind.source} is a socket, pipe or device, which cannot be copied: {_ON_NODE}")
    return Content.FILE


def _targets_of(service: api.ServiceSpec) -> dict[PurePosixPath, bool | None]:
    """Return whether a folder is mounted at each target; None if this is unknown."""
    targets = {PurePosixPath(item["Target"]): None if item["Type"] == "bind" else True for item in mounts_of(service)}
    for noun, item in file_references(service):
        targets[PurePosixPath("/run/secrets" if noun == "secret" else "/", item["File"]["Name"])] = False
    return targets


def _needs_several_nodes(service: api.ServiceSpec) -> bool:
    if "Global" in service["Mode"] or "GlobalJob" in service["Mode"]:
        return True
    ports = (service.get("EndpointSpec") or {}).get("Ports") or ()
    has_host_port = any(port.get("PublishMode") == "host" and port.get("PublishedPort") for port in ports)
    most_per_node = (service["TaskTemplate"].get("Placement") or {}).get("MaxReplicas", 0)
    if has_host_port or quorum.LABEL in service["Labels"]:
        most_per_node = 1
    return 0 < most_per_node < _size_of(service)


def _size_of(service: api.ServiceSpec) -> int:
    replicas = (service["Mode"].get("Replicated") or {}).get("Replicas")
    return replicas or (service["Mode"].get("ReplicatedJob") or {}).get("TotalCompletions") or 1


def _amount(tree: Tree) -> str:
    files = sum(not stat.S_ISDIR(entry.mode) for entry in tree.entries)
    return f"{files:,} {pluralize(files, 'file')}, {format_size(tree.size)}"


@contextmanager
def _read_errors(bind: Bind, is_written: bool) -> Iterator[None]:
    empty = "move the folder away to start with an empty volume, " if is_written else ""
    try:
        yield
    except OSError as error:
        problem = f"cannot read {error.filename or bind.source}: {error.strerror}"
        bind.section.fail("", f"{problem}. Make it readable, {empty}or {_ON_NODE}")
    except ResourceExhausted as error:
        ways = f"Mount only the subfolders that are needed, put the files into the image, {empty}or {_ON_NODE}"
        bind.section.fail("", f"{bind.path} cannot be copied: {error.message}. {ways}")
