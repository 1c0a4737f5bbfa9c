"""Makes this node the first manager of a lost cluster, from the cluster's backup on a backup target."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from core.clock import WallClock
from core.errors import FailedPrecondition, OldClusterAnswers
from core.model import BackupSnapshot, BackupTarget, Volume
from core.model.backups import parse_owner, repository_url
from core.settings.retention import without_future
from manager.server import recovery
from manager.state.store import View
from manager.storage import targets
from manager.storage.volumes.advice import time_of
from manager.storage.volumes.recovery import target_of
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.leader import snapshots
from pyswarm.daemon.node.addresses import own_address
from pyswarm.daemon.node.joining import save_membership
from pyswarm.daemon.node.member import Member
from pyswarm.daemon.node.recovery import answering_managers
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import RecoveryPlan, RecoveryRequest, VolumeBackup
from pyswarm.daemon.wire.service import read_service_spec
from worker.images.store import BlobStore
from worker.volumes import local_copy, trees
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository, ResticError
from worker.volumes.restic_output import Fault
from worker.volumes.snapshot_choice import are_of_one_cluster, without_partial_backups

_READS_AT_ONCE = 4


async def read_plan(state: StateDir, request: RecoveryRequest) -> RecoveryPlan:
    """Return what `recover` would restore. Raises InvalidArgument and FailedPrecondition."""
    async with _reading(state):
        return await _read_plan(state, request, await _open(state, request))


async def recover(config: DaemonConfig, state: StateDir, request: RecoveryRequest) -> Member:
    """Raises like `read_plan`, also if the old cluster answers. The caller must then delete the state on disk."""
    membership = Membership(request.advertise_addr, request.listen_addr)
    address = own_address(config, state, membership)
    async with _reading(state):
        repository = await _open(state, request)
        plan = await _read_plan(state, request, repository)
        if plan.answering and not request.is_trial:
            raise OldClusterAnswers(plan.answering)
        async with local_copy.leaving_space(state.path, plan.snapshot.size):
            contents = await snapshots.read(repository, plan.snapshot.id, state.cluster_backup, with_blobs=True)
        store, old_addresses, blobs = contents
        own = BlobStore(state.blobs)
        for path in blobs:
            await asyncio.to_thread(own.adopt, f"sha256:{path.name}", path)
    restored = {item.volume.spec.name: item.snapshots for item in plan.volumes if item.snapshots or item.error}
    now = WallClock().now()
    adapt = partial(
        recovery.recover,
        url=request.url,
        credentials=request.credentials,
        at=plan.snapshot.at,
        volumes=restored if request.with_volumes else {},
        is_trial=request.is_trial,
        now=now,
    )
    credentials = await asyncio.to_thread(
        recovery.start_from,
        store,
        set(own.sizes()),
        state.raft,
        str(address),
        address.host,
        now,
        read_service_spec,
        adapt,
        old_addresses,
    )
    return Member(config, state, membership, credentials, save_membership(state, membership, credentials))


@asynccontextmanager
async def _reading(state: StateDir) -> AsyncIterator[None]:
    try:
        yield
    except VolumeError as error:
        raise FailedPrecondition(f"cannot read the cluster's backup: {error}") from None
    finally:
        await trees.delete(state.cluster_backup)


async def _open(state: StateDir, request: RecoveryRequest) -> Repository:
    url = repository_url(request.url, targets.CLUSTER_REPOSITORY)
    repository = Repository(url, request.credentials, state.restic_cache)
    try:
        await repository.open()
    except ResticError as error:
        if error.fault is Fault.PASSWORD:
            raise VolumeError("the password is wrong: correct RESTIC_PASSWORD in the file of --credentials") from None
        if error.fault is Fault.SSH_LOGIN:
            raise VolumeError(
                f"{error}. Here, the target's secret is the file of --credentials. If the SSH key was lost with the "
                "servers, create a new one with ssh-keygen, and authorize it on the backup server"
            ) from None
        if error.fault is Fault.MISSING:
            raise VolumeError(
                f"{url} does not exist: give the URL of the target of `pyswarm update --backup`"
            ) from None
        raise
    return repository


async def _read_plan(state: StateDir, request: RecoveryRequest, repository: Repository) -> RecoveryPlan:
    listing = await repository.listing()
    found = listing.snapshots
    if listing.damaged and not request.snapshot:
        raise VolumeError(f"{listing.doubt}. Choose another with --snapshot:{_choices(found)}")
    if not request.snapshot:
        found = list(without_future(found, WallClock().now()))
    chosen = [item for item in found if item.id.startswith(request.snapshot.lower()[:8])]
    is_clear = len(chosen) == 1 if request.snapshot else are_of_one_cluster(found)
    if not is_clear:
        problem = (
            f"no single snapshot {request.snapshot} (a running cluster deletes old ones)"
            if request.snapshot or not found
            else "backups of several clusters"
        )
        raise VolumeError(f"the target has {problem}. Choose one with --snapshot:{_choices(found)}")
    contents = await snapshots.read(repository, chosen[-1].id, state.cluster_backup, with_blobs=False)
    assert contents.store.cluster is not None
    root, limit = contents.store.cluster.root_ca.cert, asyncio.Semaphore(_READS_AT_ONCE)

    async def backup_of(volume: Volume) -> VolumeBackup:
        async with limit:
            return await _backups_of(state, request, contents.store, volume)

    volumes = sorted((item for item in contents.store.all(Volume) if not item.removed), key=lambda item: item.spec.name)
    answering = await answering_managers(contents.managers, root)
    backups = await asyncio.gather(*map(backup_of, volumes))
    complete = without_partial_backups({item.volume.spec.name: item.snapshots for item in backups})
    backups = [VolumeBackup(item.volume, complete[item.volume.spec.name], item.error) for item in backups]
    return RecoveryPlan(chosen[-1], contents.store, backups, answering)


def _choices(found: list[BackupSnapshot]) -> str:
    return "".join(f"\n  {item.id}  {time_of(item.at)}  {_cluster_of(item)}" for item in _newest_of_each(found))


def _cluster_of(snapshot: BackupSnapshot) -> str:
    cluster_id, restored_at = parse_owner(snapshot.tag)
    origin = f", restored from a backup at {time_of(restored_at)}" if restored_at else ""
    return f"cluster {cluster_id[:12]}{origin}"


def _newest_of_each(found: list[BackupSnapshot]) -> list[BackupSnapshot]:
    """Return the last ten snapshots, and the newest of each other cluster."""
    return sorted({*found[-10:], *{item.tag: item for item in found}.values()}, key=lambda item: item.at)


async def _backups_of(state: StateDir, request: RecoveryRequest, view: View, volume: Volume) -> VolumeBackup:
    """Ask the repository, because the volume may have newer backups than the cluster."""
    target, own = view.named(BackupTarget, target_of(volume)), targets.cluster_plan(view)
    secret = view.secret_by_name(target.spec.secret) if target is not None else None
    if target is None or secret is None:
        return VolumeBackup(volume)
    url = target.repository(volume.spec.name)
    if own is not None and own[0].id == target.id:
        url = repository_url(request.url, volume.spec.name)
    credentials = (
        request.credentials if own is not None and own[0].spec.secret == target.spec.secret else secret.spec.data
    )
    try:
        repository = Repository(url, credentials, state.restic_cache)
        await repository.open()
        listing = await repository.listing()
        own_snapshots = [item for item in listing.snapshots if volume.owns(item)]
        if listing.snapshots and not own_snapshots:
            return VolumeBackup(volume, error="its repository only has backups of other volumes with this name")
        return VolumeBackup(volume, own_snapshots, listing.doubt)
    except VolumeError as error:
        is_new = isinstance(error, ResticError) and error.fault is Fault.MISSING and not volume.snapshots
        return VolumeBackup(volume, error="" if is_new else str(error))
