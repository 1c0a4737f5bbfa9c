"""Cleans up a node that leaves its cluster.

While the node's keys are locked or its state is damaged, its `Member` (pyswarm.daemon.node.member) cannot run. In this
case, `take_down` removes the containers and the relay.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from pathlib import Path

from core.clock import SteadyClock
from core.errors import FailedPrecondition, PyswarmError
from core.faults import describe
from core.logs import logger
from core.units import format_size
from core.words import shortened
from identity.files import load_identity
from identity.model import NodeIdentity
from ingress.client import end_relay
from ingress.kernel.ports import remove_from_kernel
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.execution import backend_of
from pyswarm.daemon.node.state import StateDir
from worker.database import MemoryDatabase
from worker.executor.backend import Backend
from worker.executor.container_executor import ContainerExecutor
from worker.executor.files import TaskFiles, clear
from worker.executor.labels import CLUSTER_LABEL
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.network.node import remove_networks
from worker.project_files.subpaths import Subpaths
from worker.tasks.reporter import Reporter
from worker.tasks.worker import Worker
from worker.volumes.disk import COPIES, Disk
from worker.volumes.interfaces import VolumeError
from worker.volumes.local_copy import size_of
lazy from manager.server.manager import Manager

_ENGINE_SECONDS = 60.0
_LONGEST_LIST = 300
"""In bytes."""

log = logger("node")


async def take_down(config: DaemonConfig, state: StateDir) -> None:
    """Remove the containers, networks and relay of a node whose Member does not run."""
    identity = _identity(state)
    if identity is None:
        await _remove_relay(state)
        return
    backend = backend_of(config, state, identity.cluster_id, identity.node_id)
    try:
        await wait_for_removal(_remove_containers(backend, state, identity.node_id))
        await _remove_relay(state)
        await wait_for_removal(remove_networks(identity.node_id, backend.bridges))
        await wait_for_removal(backend.leave())
    finally:
        await backend.close()


async def _remove_relay(state: StateDir) -> None:
    await end_relay(state.relay_socket)
    await remove_port_rules()


async def remove_port_rules() -> None:
    """Call this when the relay has ended."""
    try:
        await asyncio.to_thread(remove_from_kernel)
    except PyswarmError as error:
        log.warning("the kernel's rules for published ports are not removed", reason=error.message)


async def wait_for_removal(removal: Awaitable[None]) -> None:
    """Wait for `removal`, but at most 60 s, because the Docker Engine may be down."""
    try:
        async with asyncio.timeout(_ENGINE_SECONDS):
            await removal
    except TimeoutError:
        log.warning(
            "the Docker Engine did not remove all containers and networks of the node in time",
            seconds=_ENGINE_SECONDS,
        )


def wipe_state(state: StateDir) -> None:
    """Delete the node's state, except secrets that cannot be unmounted."""
    clear(state.mounts)
    with suppress(OSError):
        Subpaths(state.subpaths).sweep(())
        state.subpaths.rmdir()
    state.wipe()


async def remaining_copies(config: DaemonConfig, state: StateDir) -> list[str]:
    """Return warnings about the volumes and their copies that stay on the disk. Call this after the node has left."""
    backend = backend_of(config, state, cluster_id="", node_id="")
    try:
        async with asyncio.timeout(_ENGINE_SECONDS):
            disk = Disk(await backend.volumes.folder())
            names = shortened(", ".join(sorted(await asyncio.to_thread(disk.markers))), _LONGEST_LIST)
            homes = (
                f"the data of these volumes stays on this node: {names}. Services that need it wait until the node "
                "joins again, or until you restore the volumes on another node"
            )
            return [homes] * bool(names) + [
                f"{format_size(await size_of(folder))} of a volume's copies stay in {folder}: delete this folder if "
                "you do not need them"
                for folder in await asyncio.to_thread(_folders_of_copies, disk)
            ]
    except (VolumeError, OSError) as error:
        return [f"copies of volumes may stay in {COPIES}, beside the folder of volumes: {describe(error)}"]
    finally:
        await backend.close()


def _folders_of_copies(disk: Disk) -> list[Path]:
    copies = [disk.copy_folder(copy.name, copy.id) for copy in disk.copies()]
    return sorted({folder.parent for folder in (*copies, *disk.trash())})


def leave_warning(manager: Manager) -> str:
    """Return the warning that Docker shows if a manager leaves without `--force`."""
    managers = len(manager.members)
    if managers == 1:
        return (
            "You are attempting to leave the swarm on a node that is participating as a manager. Removing the last "
            "manager erases all current state of the swarm. Use `--force` to ignore this message."
        )
    return (
        "You are attempting to leave the swarm on a node that is participating as a manager. Removing this node "
        f"leaves {managers - 1} managers out of {managers}. Without a Raft quorum your swarm will be inaccessible. "
        "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. "
        "Use `--force` to suppress this message."
    )


def last_copies_warning(images: Sequence[str]) -> str:
    return (
        f"this node has the last copy of these images: {shortened(', '.join(images), _LONGEST_LIST)}. Wait until "
        "`pyswarm image ls --all` on a manager shows another copy, or add --force"
    )


def _identity(state: StateDir) -> NodeIdentity | None:
    """Return the identity in the node's certificate, or log why it cannot be read."""
    try:
        identity, reason = load_identity(state.certificates), "there is no certificate"
    except (FailedPrecondition, OSError) as error:
        identity, reason = None, str(error)
    if identity is None:
        log.warning(
            "cannot identify this node's containers, so they are not removed",
            reason=reason,
            advice=f"list the containers with `docker ps --all --filter label={CLUSTER_LABEL}`, and remove them with "
            "`docker rm --force`",
        )
    return identity


async def _remove_containers(backend: Backend, state: StateDir, node_id: str) -> None:
    files = TaskFiles(state.mounts, SecretsAndConfigs())
    executor = ContainerExecutor(backend, node_id, files)
    worker = Worker(executor, MemoryDatabase(), Reporter(), SteadyClock())
    following = asyncio.create_task(executor.run())
    try:
        await worker.remove_everything()
    finally:
        await worker.close()
        following.cancel()
        await asyncio.wait([following])
        await executor.close()
