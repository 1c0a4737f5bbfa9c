"""State that earlier versions have written gets its codes when it enters. The texts here are those of 0.6.0."""

from dataclasses import fields, is_dataclass, replace

import pytest

from core.codec import encode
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
from manager.dispatcher.reports import read_report
from manager.networks.port_feed import with_port_errors
from manager.state.store import Change, Event, EventKind, Store, encode_entry
from manager.state.store.older_texts import with_codes
from manager.stops.gate import reject
from manager.streams.watch.packing import Kept, pack, unpack
from proto import dispatcher_pb2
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
    Task("t", failures=FailureStreak(last=TaskStatus(1, S.FAILED, err=EXIT, code=StatusCode.EXITED))),
    Service("s", spec=ServiceSpec("web"), wait_reason=BLOCKED, is_blocked=True),
    volume(left=DataLeft(reason="has another volume of this name", is_other_copy=True)),
    volume(left=DataLeft(reason="has lost the volume", was_missing=True)),
    volume(transfer=VolumeTransfer(step=TransferStep.FAILED, error="it was cancelled", is_cancelled=True)),
    Node("n", port_errors=(PortError(80, TAKEN_OVER, takeover=Takeover.DONE),)),
    Node("n", port_errors=(PortError(80, f"{TAKEN_OVER}, and are still in use", takeover=Takeover.STILL_BOUND),)),
]


def as_older(item: StoreObject) -> StoreObject:
    """Return what a cluster with a manager of version 0.6.0 stores of the object."""
    older = without_codes(item)
    assert older != item, "it has no code"
    return older


def without_codes(value):
    if isinstance(value, tuple):
        return tuple(map(without_codes, value))
    if not is_dataclass(value):
        return value
    codes = ("code", "is_blocked", "is_other_copy", "was_missing", "is_cancelled", "takeover")
    values = {f.name: f.default if f.name in codes else without_codes(getattr(value, f.name)) for f in fields(value)}
    return replace(value, **values)


def stored_in(store: Store, item: StoreObject) -> StoreObject:
    return replace(store.get(type(item), item.id), meta=item.meta)


@pytest.mark.parametrize("item", WITH_CODES)
class TestCodesAreAdded:
    @pytest.mark.parametrize("is_leader", [False, True])
    def test_to_a_log_entry(self, item: StoreObject, is_leader: bool) -> None:
        store, changes = Store(), [Change(EventKind.CREATE, as_older(item))]
        if is_leader:
            store.expect(b"request", changes, 1)
        store.apply(1, b"request", encode_entry(changes, 1, store.spec))
        assert stored_in(store, item) == item

    def test_to_a_snapshot(self, item: StoreObject) -> None:
        older, store = Store(), Store()
        older.transaction().create(as_older(item))  # without a rollback, it stays in the tables as it is
        store.restore(1, older.freeze()())
        assert stored_in(store, item) == item

    def test_to_the_history(self, item: StoreObject) -> None:
        block = pack([Kept((1, 0), 1, Event(EventKind.CREATE, as_older(item), None), 1)])
        assert [kept.event.object for kept in unpack(block, type(item))] == [item]


@pytest.mark.parametrize(
    "item",
    [
        task(S.REJECTED, message="preparing", err="image web is not on this node and cannot be pulled"),
        task(S.NEW, err=f"waits for service db to start: the tasks of db have ended and are not restarted: {RESTART}"),
        task(S.FAILED, err=f"{EXIT}: it ended before it was ready on port 80"),
        task(S.FAILED, "a-newer-code", err=EXIT),
        Service("s", wait_reason="waits for service db to be healthy"),
        volume(left=DataLeft(reason="is down"), transfer=VolumeTransfer(error="w1 is down")),
        Node("n", port_errors=(PortError(80, "port 80 cannot be served: it is in use"),)),
    ],
)
def test_other_state_stays_as_it_is(item: StoreObject) -> None:
    assert with_codes(item) == item


def test_failed_start_is_recognized_in_the_report_of_a_node_that_lacks_its_field() -> None:
    cluster = SmallCluster(nodes=1)
    (own,) = cluster.live(cluster.create(spec(1)).id)
    status = TaskStatus(1, S.FAILED, err="starting container failed: no such runtime")
    report = dispatcher_pb2.StatusReport(updates=[{"task_id": own.id, "status": encode(status)}])
    assert read_report(report, own.node_id, cluster.store)[own.id].start_failed


def test_repeated_reports_of_an_older_node_change_nothing() -> None:
    cluster = SmallCluster(nodes=1)
    (own,) = cluster.live(cluster.create(spec(1)).id)
    status = TaskStatus(1, S.FAILED, err=f"{EXIT}: {RESTART}")
    report = dispatcher_pb2.StatusReport(updates=[{"task_id": own.id, "status": encode(status)}])
    cluster.write(lambda tx: tx.change(own, status=status))
    assert cluster.task(own.id).status.code == StatusCode.HOST_RESTARTED
    assert read_report(report, own.node_id, cluster.store) == {}

    node = with_codes(Node("n", port_errors=(PortError(80, TAKEN_OVER),)))
    assert with_port_errors(node, [PortError(80, TAKEN_OVER)]) == node


def test_this_version_sets_codes_itself_and_writes_texts_that_older_managers_know(monkeypatch) -> None:
    monkeypatch.setattr("manager.state.store.store.with_codes", lambda item: item)
    cluster = SmallCluster(nodes=1)
    blocked = cluster.create(replace(spec(name="web"), depends_on=(ServiceDependency("missing", required=True),)))
    ordered = cluster.create(replace(spec(2, name="db"), labels={"pyswarm.ordered": "true"}))
    first, waiting = sorted(cluster.live(ordered.id), key=lambda item: item.slot)
    written = [cluster.service(blocked.id), waiting]
    for reason in (StopReason.CONSTRAINT, StopReason.RESOURCES, StopReason.ENCRYPTION, StopReason.NODE_HANGS):
        tx = cluster.store.transaction()
        assert reject(tx, first, reason, cluster.now) is None
        written.append(tx.task(first.id))
        tx.rollback()
    assert [with_codes(as_older(item)) for item in written] == written
