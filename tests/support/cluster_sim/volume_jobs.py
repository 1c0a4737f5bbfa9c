"""The jobs of a simulated node. Each job is a generator that yields pauses (ns), and returns its result."""

from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager

from core.clock import SECOND
from core.model import BackupSnapshot, CopyKind, VolumeJob, VolumeJobKind, VolumeJobStatus
from core.model.volumes import INCOMING, LATEST, STANDBY
from core.settings.volumes import BackupMode, settings_of
from worker.volumes.interfaces import VolumeError
from worker.volumes.rules import Copy, Marker, is_wanted
lazy from tests.support.cluster_sim.volume_agent import VolumeAgent

FAILURE_RATE = 0.06
"""The share of a job's steps that fail, as on a full disk."""
LONGEST_STEP = 2 * SECOND
LOCAL_FOLDER = "/local"
"""A backup target that is a separate folder on each node."""

Run = Generator[int, None, VolumeJobStatus]
Ready = Callable[[], None]


def run(node: VolumeAgent, job: VolumeJob, ready: Ready) -> Run:
    """Run the job. `ready` reports `is_ready`. Raises VolumeError."""
    match job.kind:
        case VolumeJobKind.RECEIVE:
            return _receive(node, job, ready)
        case VolumeJobKind.FINAL_COPY:
            return _send_last(node, job)
        case VolumeJobKind.BACKUP:
            return _back_up(node, job, ready)
        case VolumeJobKind.CHECK_BACKUP:
            return _check_backup(node, job)
        case VolumeJobKind.RESTORE:
            return _restore(node, job)
        case VolumeJobKind.REMOVE:
            return _remove(node, job)
    return _send(node, job)


def _work(node: VolumeAgent) -> Generator[int]:
    world = node.world
    yield world.rng.randrange(LONGEST_STEP)
    if world.rng.random() < FAILURE_RATE and not world.failures_ended:
        world.job_failed_at = world.cluster.now
        raise VolumeError("no space left on device")


def _read(node: VolumeAgent, job: VolumeJob) -> frozenset[int]:
    """Return the volume's rows. Its containers write again at once, so no copy of a volume in use is up to date."""
    if not node.disk.has(job.name, Marker(job.volume_id, job.generation)):
        raise VolumeError(f"this node does not have the current data of volume {job.name}")
    rows = frozenset(node.disk.volumes[job.name].rows)
    for task in node.users(job.name):
        node.world.volume_rules.write(node, task)
    return rows


def _common_time(node: VolumeAgent, job: VolumeJob) -> Generator[int, None, int]:
    """Wait for the jobs of the partners, and return the time of their copies."""
    if not job.partners:
        return node.agent.system_time()
    arrivals = node.world.volume_rules.arrivals.setdefault(job.run_id, {})
    arrivals.setdefault(job.name, node.agent.system_time())
    while len(arrivals) <= len(job.partners):
        yield SECOND // 4
    return max(arrivals.values())


def _pull(node: VolumeAgent, job: VolumeJob) -> None:
    if any(item.image.startswith("missing:") for item in job.images):
        raise VolumeError("No such image")
    node.agent.pulled.update(item.image for item in job.images)


def _receive(node: VolumeAgent, job: VolumeJob, ready: Ready) -> Run:
    yield from _work(node)
    _pull(node, job)
    ready()
    while True:
        yield 3600 * SECOND


def _send_last(node: VolumeAgent, job: VolumeJob) -> Run:
    with _hold(node, job.name):
        _check_unused(node, job.name)
        status = yield from _send(node, job)
        _check_unused(node, job.name)
    return status


def _check_unused(node: VolumeAgent, name: str) -> None:
    if node.users(name):
        raise VolumeError(f"a container uses volume {name} on its old node")


@contextmanager
def _hold(node: VolumeAgent, name: str) -> Iterator[None]:
    node.holds[name] += 1
    try:
        yield
    finally:
        node.holds[name] -= 1


def _send(node: VolumeAgent, job: VolumeJob) -> Run:
    at = yield from _common_time(node, job)
    rows = _read(node, job)
    copy = Copy(job.name, job.copy_id, CopyKind.STANDBY if job.copy_id == STANDBY else CopyKind.INCOMING, at=at)
    if job.copy_id == INCOMING:
        disk = _receiver(node, job).disk
        if disk.completed_by.get(job.name) == job.ticket:  # the sender has restarted, and repeats its job
            return VolumeJobStatus()
        disk.put(copy._replace(is_complete=False), set())
    yield from _work(node)
    peer = _receiver(node, job)
    peer.disk.put(copy._replace(is_complete=job.kind is not VolumeJobKind.PRECOPY), rows)
    if job.kind is VolumeJobKind.FINAL_COPY:
        peer.disk.completed_by[job.name] = job.ticket
    peer.check_soon()
    return VolumeJobStatus(data_at=at)


def _receiver(node: VolumeAgent, job: VolumeJob) -> VolumeAgent:
    peer = node.world.agents[job.peer_id]
    if not (node.agent.connected and peer.connected and peer.volumes.accepts(job.ticket)):
        raise VolumeError(f"{job.peer_id} does not accept the data")
    return peer.volumes


def _back_up(node: VolumeAgent, job: VolumeJob, ready: Ready) -> Run:
    yield from _work(node)
    if settings_of(job.labels).backup_mode is BackupMode.STOP and node.users(job.name):
        with _hold(node, job.name):
            ready()
            while node.users(job.name):
                yield SECOND
    at = yield from _common_time(node, job)
    rows = _read(node, job)
    yield from _work(node)
    return VolumeJobStatus(data_at=at, snapshots=node.store_backup(job, at, rows))


def location(node_id: str, url: str) -> str:
    """Return the key in `World.repositories` of the repository that a node finds at the URL."""
    return f"{node_id}:{url}" if url.startswith(LOCAL_FOLDER) else url


def _repository(node: VolumeAgent, job: VolumeJob) -> dict[BackupSnapshot, frozenset[int]]:
    repository = node.world.repositories.get(location(node.agent.id, job.repository), {})
    if all(snapshot.at < job.data_at for snapshot in repository):
        raise VolumeError("the repository lacks the newest backup")
    return repository


def _check_backup(node: VolumeAgent, job: VolumeJob) -> Run:
    yield node.world.rng.randrange(LONGEST_STEP)
    _repository(node, job)
    return VolumeJobStatus(is_remote=not job.repository.startswith(LOCAL_FOLDER))


def _restore(node: VolumeAgent, job: VolumeJob) -> Run:
    _pull(node, job)
    node.disk.copies.pop((job.name, INCOMING), None)
    yield from _work(node)
    if job.snapshot == STANDBY:
        found = [rows for key, (_, rows) in node.disk.copies.items() if key == (job.of_volume, STANDBY)]
    else:
        repository = _repository(node, job)
        found = [rows for snapshot, rows in repository.items() if job.snapshot in (snapshot.id, LATEST)]
    if not found:
        raise VolumeError(f"{job.snapshot} not found")
    node.disk.put(Copy(job.name, INCOMING, CopyKind.INCOMING, at=node.agent.system_time()), found[-1])
    node.world.volume_rules.restored(job, found[-1])
    return VolumeJobStatus()


def _remove(node: VolumeAgent, job: VolumeJob) -> Run:
    yield from _work(node)
    if not job.copy_id:
        while users := node.users(job.name):
            if any(is_wanted(node.known(task)) for task in users):
                raise VolumeError(f"a task uses volume {job.name}")
            yield SECOND
        node.disk.delete_volume(job.name)
    for name, copy_id in list(node.disk.copies):
        if name == job.name and job.copy_id in ("", copy_id):
            node.disk.delete_copy(name, copy_id)
    return VolumeJobStatus()
