"""Decides what the paths of a stack's project become, from the client's files and the state of the cluster."""

import os
from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path, PurePosixPath

from core.errors import InvalidArgument
from core.settings.volumes import Policy
from core.words import shortened
from pyswarm.client.compose.binds import bind_mounts
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.relative_paths import absolute
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.errors import OperationFailed, unless_not_found
from pyswarm.client.images.upload import IMAGES
from pyswarm.client.lookups import objects_of
from pyswarm.client.paths import paths_read, stored_paths
from pyswarm.client.project_files.deployed import ClusterState, Deployed
from pyswarm.client.project_files.mounts import Conversion, Copied, refuse_loss
from pyswarm.client.project_files.written_copies import fetch_copies, refuse_saved_changes
from pyswarm.client.reads import Read
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api


def convert_project_paths(
    client: Client, stack: Stack, name: str, services: Sequence[api.ServiceSpec], options: DeployOptions
) -> Copied:
    """Read the state of the cluster, and call `converted`. Change nothing in the cluster."""
    if not options.leave_data and not any(bind.in_project for bind in bind_mounts(stack, name)):
        return Copied()
    copies = options.copies_files(client.is_remote)
    client.prefetch([Read(VOLUMES, {"all": True}), paths_read()])
    state = ClusterState(
        objects_of(client, "services", name),
        client.get(VOLUMES, {"all": True}),
        stored_paths(client),
        lambda reference: unless_not_found(lambda: client.get(f"{IMAGES}/{reference}")) is not None,
        partial(_compare, client),
        partial(fetch_copies, client, name),
        pins=copies and not Policy(client.get("/swarm")["Spec"].get("VolumePlacement") or Policy.PIN).waits,
    )
    return converted(stack, name, services, state, copies, options.leave_data)


def check_deliveries(client: Client, copied: Copied) -> None:
    """Raise OperationFailed if tasks have changed an edited file while it was deployed, such as when they stopped."""
    missed = [path for item in copied.deliveries for path in item.missed(_compare(client, item.volume, ()))]
    if missed:
        raise OperationFailed(
            f"the services were updated, but tasks have changed these files meanwhile, and their versions stay: "
            f"{shortened(', '.join(missed), 400)}. Deploy again for the ways to merge them"
        )


def _compare(client: Client, volume: str, keys: Sequence[str]) -> api.ComparedVolume:
    return client.ask(Read[api.ComparedVolume](f"{path_to(VOLUMES, volume)}/compare", body={"Paths": keys}))


def converted(
    stack: Stack,
    name: str,
    services: Sequence[api.ServiceSpec],
    state: ClusterState,
    copies: bool,
    leave_data: Collection[str],
) -> Copied:
    """Replace the mounts of project paths in `services`, if the deployment `copies` files.

    Raises StackError if a mount cannot be copied, or if it would lose its data and is not in `leave_data`.
    """
    all_binds = bind_mounts(stack, name)
    binds = [bind for bind in all_binds if bind.in_project]
    sources = {absolute(path, stack.folder, stack.variables): path for path in leave_data}
    mounted = {source for source in sources for bind in binds if Path(source).is_relative_to(bind.source)}
    forced = [PurePosixPath(source) for source in mounted if os.path.lexists(source)]
    known = {*map(str, forced), *(bind.source for bind in all_binds)}
    unmounted = {sources[source] for source in sources.keys() - known}
    if unknown := unmounted - {volume["Name"] for volume in state.volumes}:
        raise InvalidArgument(
            f"--leave-data {min(unknown)}: no service mounts this path of the project, and no volume has this name"
        )
    abandoned = {bind.path for bind in binds if bind.source in sources}
    kept = {bind.source for bind in all_binds if not bind.in_project}
    deployed = Deployed.of(name, state.services, state.volumes, state.paths, kept)
    existing = {PurePosixPath(absolute(path, stack.folder, stack.variables)): path for path in deployed.folders}
    for bind in binds:
        archive = deployed.writable_copy(bind.service, bind.target)
        if archive and bind.path not in abandoned and os.path.isfile(bind.source):
            refuse_saved_changes(name, bind, archive, state.fetch_copies)
    if copies:
        conversion = Conversion(name, services, binds, state, deployed, existing, forced)
        conversion.check(abandoned)
        return conversion.apply()
    for bind in (bind for bind in binds if bind.path not in abandoned):
        source = PurePosixPath(bind.source)
        near = [path for folder, path in existing.items() if source.is_relative_to(folder) or source in folder.parents]
        volume = deployed.folders[min(near)] if near else ""
        refuse_loss(bind, deployed.loss_on_node(bind.service, bind.target, volume, Path(source).exists()))
    return Copied()
