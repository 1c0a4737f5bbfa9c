"""The migration that adds codes. The texts here are those of 0.6.0."""

from dataclasses import fields, is_dataclass, replace

import pytest

from core.model import (
    DataLeft,
    FailureStreak,
    Node,
    PortError,
    Service,
    ServiceDependency,
    ServiceSpec,
    StatusCode,
    StoreObject,
    Task,
    TaskState,
    TaskStatus,
    TransferStep,
    Volume,
    VolumeSpec,
    VolumeTransfer,
)
from core.settings.port_handover import Takeover
from core.settings.stops import StopReason
from manager.state_migrations.codes import add_codes
from manager.stops.gate import reject
from tests.support.memory.migrating import migrate, stored, written_by
from tests.support.memory.small_cluster import SmallCluster, spec

S = TaskState
EXIT = "task: non-zero exit (137)"
RESTART = "its host lost power or was restarted"
BLOCKED = "waits for service db to be healthy: there is no such service"
TAKEN_OVER = "the ports are being taken over from Docker Swarm"


def task(state: TaskState, code: str = "", message: str = "", err: str = "") -> Task:
    return Task("t", service_id="s", status=TaskStatus(1, state, message, err, code=code))


def volume(**fields) -> Volume:
    return Volume("v", spec=VolumeSpec("data"), **fields)


WITH_CODES = [
    task(S.NEW, StatusCode.WAITS_FOR_SLOT, "waiting for the previous slot", "waits for slot 1 to be healthy"),
    task(S.PENDING, StatusCode.WAITS_FOR_DATA, err="waits for its data: volume data is on w1, which is down"),
    task(S.SHUTDOWN, StatusCode.NEVER_PLACED, "stopped before it had a node"),
    task(S.REJECTED, StatusCode.REJECTED_BY_MANAGER, "assigned node no longer meets constraints"),
    task(S.FAILED, StatusCode.EXITED, err=EXIT),
    task(S.FAILED, StatusCode.OUT_OF_MEMORY, err=f"{EXIT}: it used more memory than its limit (OOM)"),
    task(S.FAILED, StatusCode.HOST_RESTARTED, err=f"{EXIT}: {RESTART}"),
    task(S.COMPLETE, StatusCode.HOST_RESTARTED, err=RESTART),
    task(S.FAILED, StatusCode.REMOVED, err="the container was removed, but not by pyswarm"),
    Task("t", status=TaskStatus(1, S.FAILED, err="starting container failed: no such runtime", start_failed=True)),
    Task("t", failures=FailureStreak(last=TaskStatus(1, S.FAILED, err=EXIT, code=StatusCode.EXITED))),
    Service("s", spec=ServiceSpec("web"), wait_reason=BLOCKED, is_blocked=True),
    volume(left=DataLeft(reason="has another volume of this name", is_other_copy=True)),
    volume(left=DataLeft(reason="has lost the volume", was_missing=True)),
    volume(transfer=VolumeTransfer(step=TransferStep.FAILED, error="it was cancelled", is_cancelled=True)),
    Node("n", port_errors=(PortError(80, TAKEN_OVER, takeover=Takeover.DONE),)),
    Node("n", port_errors=(PortError(80, f"{TAKEN_OVER}, and are still in use", takeover=Takeover.STILL_BOUND),)),
]


def as_older(item: StoreObject) -> StoreObject:
    """Return what version 0.6.0 stores of the object."""
    older = without_codes(item)
    assert older != item, "it has no code"
    return older


def without_codes(value):
    if isinstance(value, tuple):
        return tuple(map(without_codes, value))
    if not is_dataclass(value):
        return value
    codes = ("code", "is_blocked", "is_other_copy", "was_missing", "is_cancelled", "takeover", "start_failed")
    values = {f.name: f.default if f.name in codes else without_codes(getattr(value, f.name)) for f in fields(value)}
    return replace(value, **values)


@pytest.mark.parametrize("item", WITH_CODES)
def test_codes_are_added_and_the_object_keeps_its_version(item: StoreObject) -> None:
    store = stored(as_older(item))
    before = store.get(type(item), item.id)
    migrate(store)
    after = store.get(type(item), item.id)
    assert after == replace(item, meta=before.meta)


@pytest.mark.parametrize("item", WITH_CODES)
def test_code_is_written_although_this_manager_has_it(item: StoreObject) -> None:
    (written,) = written_by(add_codes, stored(item))
    assert replace(written, meta=item.meta) == item


@pytest.mark.parametrize(
    "item",
    [
        task(S.REJECTED, message="preparing", err="image web is not on this node and cannot be pulled"),
        task(S.NEW, err=f"waits for service db to start: the tasks of db have ended and are not restarted: {RESTART}"),
        task(S.FAILED, err=f"{EXIT}: it ended before it was ready on port 80"),
        Service("s", wait_reason="waits for service db to be healthy"),
        volume(left=DataLeft(reason="is down"), transfer=VolumeTransfer(error="w1 is down")),
        Node("n", port_errors=(PortError(80, "port 80 cannot be served: it is in use"),)),
    ],
)
def test_other_state_stays_as_it_is(item: StoreObject) -> None:
    assert written_by(add_codes, stored(item)) == []


def test_stored_code_stays() -> None:
    store = migrate(stored(task(S.FAILED, StatusCode.REMOVED, err=EXIT)))
    assert store.task("t").status.code == StatusCode.REMOVED


def test_this_version_sets_the_codes_itself() -> None:
    cluster = SmallCluster(nodes=1)
    blocked = cluster.create(replace(spec(name="web"), depends_on=(ServiceDependency("missing", required=True),)))
    assert cluster.service(blocked.id).is_blocked
    ordered = cluster.create(replace(spec(2, name="db"), labels={"pyswarm.ordered": "true"}))
    first, waiting = sorted(cluster.live(ordered.id), key=lambda item: item.slot)
    assert waiting.status.code == StatusCode.WAITS_FOR_SLOT
    tx = cluster.store.transaction()
    assert reject(tx, first, StopReason.CONSTRAINT, cluster.now) is None
    assert tx.task(first.id).status.code == StatusCode.REJECTED_BY_MANAGER
