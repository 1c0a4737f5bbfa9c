"""Replaces a stack's bind mounts of project paths by copies and volumes."""

import os
import stat
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import NamedTuple, NoReturn

from core.docker.images import CLUSTER_REGISTRY, PROJECT_PATH
from core.docker.project_files import CONTENT_LABEL, FILES_LABEL, SINGLE_FILE_LABEL
from core.errors import FailedPrecondition, ResourceExhausted
from core.settings.paths import PLACEHOLDERS
from core.settings.volumes import GROUP, PLACEMENT, SHARING, Policy, Sharing
from core.units import format_size
from core.words import pluralize, shortened
from pyswarm.client.compose.binds import Bind, subject
from pyswarm.client.compose.names import labelled
from pyswarm.client.project_files.archive import MountPoints, Tree, empty_folder, folder_with, scan
from pyswarm.client.project_files.deployed import Deployed, mounts_of
from pyswarm.client.project_files.layout import Content, Use, groups_of, hidden_paths, place, unused_paths, volume_name
from pyswarm.client.project_files.upload import Archive, archive_of
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.common.references import file_references

_DATABASE = b"SQLite format 3\0"
_ON_NODE = "write an absolute path, which means a path on the node"


class ClusterState(NamedTuple):
    services: Sequence[api.Service]
    """The stack's present services."""
    volumes: Sequence[api.Volume]
    """All volumes, also those without a home."""
    paths: Sequence[api.HostPath]
    """The stored paths of nodes."""
    is_stored: Callable[[str], bool]
    """Returns whether the cluster has the archive with this reference."""
    pins: bool
    """Whether volumes need the placement `pin`, because the default would start their tasks without their data."""


class Copied(NamedTuple):
    archives: Sequence[Archive] = ()
    """What the cluster must have before a service changes."""
    notes: Sequence[str] = ()
    """A line of `stack plan` for each mount that has no warning."""
    warnings: Sequence[str] = ()


class Conversion:
    """Changes the mounts in `services`. Raises StackError.

    `binds` are the mounts of project paths. `existing` maps the folders that have a volume to their project paths.
    """

    def __init__(
        self,
        stack: str,
        services: Sequence[api.ServiceSpec],
        binds: Sequence[Bind],
        state: ClusterState,
        deployed: Deployed,
        existing: Mapping[PurePosixPath, str],
    ) -> None:
        self._archives: dict[str, Archive] = {}
        self._warnings: dict[str, None] = {}
        self._stack, self._deployed, self._existing, self._is_stored = stack, deployed, existing, state.is_stored
        self._settings = {PLACEMENT: Policy.PIN.value} if state.pins else {}
        self._services = {service["Name"]: service for service in services}
        self._binds = {_use_of(bind, deployed.is_in_volume(bind.path)): bind for bind in binds}
        self._paths = {use.source: use.path for use in self._binds} | dict(existing)
        self._targets = {name: _targets_of(service) for name, service in self._services.items()}
        self._placed = place(list(self._binds), existing, self._targets)
        self._files = {use.source for use in self._binds if use.content in (Content.FILE, Content.DATA_FILE)}
        self._files |= {item for item in existing if SINGLE_FILE_LABEL in deployed.volumes.get(self._name(item), ())}
        for use, _, _ in self._placed:
            self._targets[use.service][use.target] = use.source not in self._files
        self._volumes: dict[PurePosixPath, tuple[dict[str, str], str, str]] = {}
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
            if folder is not None or (use.read_only and not self._is_absent(use)):
                users.setdefault((use.path, use.target, meaning), []).append(use.service)
        notes = [f"{subject(names)} {path} at {target}: {meaning}" for (path, target, meaning), names in users.items()]
        if lost := sorted({use.path for use, folder, _ in self._placed if folder is None and not use.read_only}):
            self._warnings[
                f"what tasks write to {shortened(', '.join(lost), 300)} is lost when they end, because each task gets "
                "its own copy of a single file. To keep the changes, mount the folder; if there are none, add `:ro`"
            ] = None
        return Copied(list(self._archives.values()), notes, list(self._warnings))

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
        key = (root, frozenset(points.items()), use.read_only, deployed)
        if key not in self._copies:
            tree = empty_folder(root) if use.content is Content.MISSING else scan(root, points)
            copy = tree.portable().with_mount_points(points)
            if use.read_only and not self._keeps_modes(use.path, copy, deployed):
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
        labels, files, meaning = self._volumes[folder]
        subpath = self._subpath(use, folder)
        options: api.VolumeOptions = {"NoCopy": True, "Labels": labels, **omit_zero(Subpath=subpath)}
        mount: api.Mount = {
            "Type": "volume",
            "Source": self._name(folder),
            "VolumeOptions": options,
            **omit_zero(Files=files),
        }
        return mount, meaning if use.source == folder else f"{subpath} in {meaning}"

    def _volume(self, folder: PurePosixPath) -> tuple[dict[str, str], str, str]:
        """Return the labels and the first files of a folder's volume, and what they mean."""
        name, path = self._name(folder), self._paths[folder]
        uses = [item.use for item in self._placed if item.folder == folder]
        unused = unused_paths({use: hidden_paths(use, self._targets[use.service]) for use in uses})
        hidden = [item.relative_to(folder) for item in unused]
        if name in self._deployed.volumes:
            labels, meaning = self._filled(folder, hidden)
        else:
            labels, meaning = self._first_content(folder, hidden, uses)
        files = labels.get(FILES_LABEL, "")
        if files not in self._archives and files and not self._is_stored(files):
            files = ""
        labels = labelled(self._stack, {**labels, PROJECT_PATH: path, **self._settings})
        if folder in self._files:
            labels[SINGLE_FILE_LABEL] = "true"
        if group := next((group for group in groups_of(self._placed) if folder in group), None):
            labels[GROUP] = min(map(self._name, group))
        modes = [self._services[use.service]["Mode"] for use in uses if not use.read_only]
        if any(map(_has_replicas, modes)):
            labels[SHARING] = Sharing.ALL.value
            meaning += "; all replicas run on its node"
        if everywhere := sorted({use.service for use in uses if _is_global(self._services[use.service]["Mode"])}):
            self._warnings[
                f"{everywhere[0]} is global, so each node has a separate volume {name} for {path}. If no service "
                "writes to it, add `:ro` to all its mounts"
            ] = None
        return labels, files, f"volume {name}, {meaning}"

    def _first_content(
        self, folder: PurePosixPath, hidden: Collection[PurePosixPath], uses: Sequence[Use]
    ) -> tuple[dict[str, str], str]:
        root = Path(folder)
        path = self._paths[folder]
        tree = self._scan(folder, hidden) if os.path.lexists(root) else empty_folder(root)
        labels = {}
        meaning = "which starts empty"
        if len(tree.entries) > 1:
            labels[CONTENT_LABEL] = tree.fingerprint()
            meaning = f"filled once from {path} ({_amount(tree)}); to deploy later changes too, add `:ro`"
        for use in uses:
            if use.read_only:
                tree = tree.with_mount_points(self._mount_points(use, folder))
        if tree != empty_folder(root):
            labels[FILES_LABEL] = self._archive(path, tree).reference
        return labels, meaning

    def _filled(self, folder: PurePosixPath, hidden: Collection[PurePosixPath]) -> tuple[dict[str, str], str]:
        """Return the labels of a volume that has data. Warn if the client has other files than it was filled with."""
        name, path = self._name(folder), self._paths[folder]
        known = self._deployed.volumes[name]
        # The fingerprint describes the whole folder, so it says nothing about mounts of subfolders.
        whole = {item.folder for item in self._placed if item.use.source == folder}
        if whole == {folder} and not self._has_fingerprint(folder, hidden, known.get(CONTENT_LABEL, "")):
            self._warnings[
                f"{path} is NOT deployed: it differs from the content that has filled volume {name}, and a "
                f"deployment never overwrites a volume. If it is code or configuration, add `:ro` to the mounts of "
                f"{path}, and deploy with `--leave-data {path}`. To fill the volume again, remove the stack and run "
                f"{self._removal(name)}"
            ] = None
        return {key: known[key] for key in (CONTENT_LABEL, FILES_LABEL) if key in known}, "which keeps its data"

    def _scan(self, folder: PurePosixPath, hidden: Collection[PurePosixPath]) -> Tree:
        return folder_with(Path(folder)) if folder in self._files else scan(Path(folder), hidden)

    def _has_fingerprint(self, folder: PurePosixPath, hidden: Collection[PurePosixPath], fingerprint: str) -> bool:
        """Return true also if the client has nothing there. What cannot be read or copied counts as different."""
        try:
            if not Path(folder).exists() or (Path(folder).is_dir() and _is_empty(folder)):
                return True
            tree = self._scan(folder, hidden)
            if not fingerprint:
                return len(tree.entries) == 1
            return fingerprint.startswith(f"{tree.size} ") and fingerprint == tree.fingerprint()
        except (OSError, ResourceExhausted, FailedPrecondition):
            return False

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


def _use_of(bind: Bind, is_in_volume: bool) -> Use:
    if "{{" in bind.path + bind.target:
        bind.section.fail("", f"a path that is copied cannot have a template: use a named volume, or {_ON_NODE}")
    with _read_errors(bind, is_written=False):
        content = _content_of(bind, is_in_volume)
    if "shared" in (propagation := bind.section.section("bind").text("propagation")) or "slave" in propagation:
        bind.section.fail("", f"the propagation {propagation} has no meaning for a copy of {bind.path}: {_ON_NODE}")
    source, target = PurePosixPath(bind.source), PurePosixPath(bind.target)
    return Use(bind.service, bind.path, source, target, bind.read_only, content)


def _content_of(bind: Bind, is_in_volume: bool) -> Content:
    """Raises OSError. A file counts as data if it is not read-only, and is empty, a database or in a volume already."""
    try:
        mode = os.stat(bind.source).st_mode
    except FileNotFoundError:
        return Content.MISSING
    except PermissionError:  # it is inside a database's folder, which may have a volume already
        return Content.FOLDER
    if stat.S_ISDIR(mode):
        return Content.EMPTY if _is_empty(bind.source) else Content.FOLDER
    if not stat.S_ISREG(mode):
        bind.section.fail("", f"{bind.source} is a socket, pipe or device, which cannot be copied: {_ON_NODE}")
    if bind.read_only or is_in_volume:
        return Content.FILE if bind.read_only else Content.DATA_FILE
    return Content.DATA_FILE if is_data_file(bind.source) else Content.FILE


def is_data_file(path: str) -> bool:
    """Return whether the file is empty or a database. Raises OSError."""
    with open(path, "rb") as file:
        return file.read(len(_DATABASE)) in (_DATABASE, b"")


def _is_empty(folder: str | PurePosixPath) -> bool:
    try:
        with os.scandir(folder) as entries:
            return all(entry.name in PLACEHOLDERS for entry in entries)
    except PermissionError:  # a database has written it
        return False


def _targets_of(service: api.ServiceSpec) -> dict[PurePosixPath, bool | None]:
    """Return whether a folder is mounted at each target; None if this is unknown."""
    targets = {PurePosixPath(item["Target"]): None if item["Type"] == "bind" else True for item in mounts_of(service)}
    for noun, item in file_references(service):
        targets[PurePosixPath("/run/secrets" if noun == "secret" else "/", item["File"]["Name"])] = False
    return targets


def _is_global(mode: api.Mode) -> bool:
    return "Global" in mode or "GlobalJob" in mode


def _has_replicas(mode: api.Mode) -> bool:
    counts = (mode.get("Replicated") or {}).get("Replicas"), (mode.get("ReplicatedJob") or {}).get("TotalCompletions")
    return any(count and count > 1 for count in counts)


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
