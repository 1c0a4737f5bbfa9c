"""The day's history: its points, its file, and its copies on real managers."""

import time
from pathlib import Path

import pytest

from core.clock import SECOND
from core.errors import Unavailable
from core.model import Meta, Release, ReleaseOptions, VolumeTransfer
from core.model.traffic import RouteCounts
from manager.finding import Code, Finding, Severity
from manager.state.store import Store
from proto.usage_pb2 import UsageMinute, UsagePoint
from pyswarm.daemon.usage_history import recorder
from pyswarm.daemon.usage_history.copies import read_copies
from pyswarm.daemon.usage_history.database import KEPT_MINUTES, UsageDatabase
from pyswarm.daemon.usage_history.points import MINUTE, Minutes, alerts_in
from tests.support.memory.router_world import SHOP, put_all, routed_service
from tests.support.memory.volume_cluster import VolumeCluster, mount, using
from tests.support.servers.local_nodes import local_nodes
from tests.support.waiting import eventually


def view_with(*items):
    tx = Store().transaction()
    put_all(tx, routed_service(SHOP, stack="shop"), routed_service(name="other", stack="blog"), *items)
    return tx


def test_point_has_the_mean_cpu_the_peak_memory_and_the_increase_of_the_counters() -> None:
    minutes = Minutes(10 * MINUTE + 30 * SECOND, {"web": RouteCounts(1000, server_errors=9, seconds=5)})
    for cpu, memory in ((1, 300), (2, 100)):
        minutes.add({"Services": [{"ID": "web", "CPU": cpu, "Memory": memory}], "Nodes": []})
    totals = {"web": RouteCounts(1120, server_errors=24, seconds=35)}
    assert (minutes.is_due(11 * MINUTE - 1), minutes.is_due(11 * MINUTE)) == (False, True)
    point = UsagePoint(cpus=1.5, memory=300, requests=4, errors=0.5, latency=0.25)
    assert minutes.finish(view_with(), totals, {}, 11 * MINUTE) == UsageMinute(minute=10, points={"web": point})
    assert minutes.finish(view_with(), totals, {}, 12 * MINUTE).points["web"] == UsagePoint(requests=0, errors=0)


def test_release_and_lasting_alert_are_marked_once_and_only_in_their_stack() -> None:
    view = view_with(Release("r", Meta(), "shop", 4, "succeeded", ReleaseOptions(message="new cart")))
    findings = [
        Finding(Code.FAILURES, Severity.ERROR, "exit 1", services=("web",)),
        Finding(Code.DISK, Severity.ERROR, "the volume of another team is large", services=("web",)),
        Finding(Code.RUNNING, Severity.NOTE, "runs", services=("other",)),
    ]
    alerts, minutes = alerts_in(view, [], findings), Minutes(0, {})
    points = minutes.finish(view, {}, alerts, MINUTE).points
    marks = {key: [mark.text for mark in point.marks] for key, point in points.items()}
    assert marks == {"web": ["release 4 (new cart) changes no service", "exit 1"]}
    assert not minutes.finish(view, {}, alerts, 2 * MINUTE).points


def test_move_of_a_volume_is_marked_in_its_service() -> None:
    cluster = VolumeCluster()
    db = cluster.deploy(using(mount()))
    minutes = Minutes(cluster.now, {})
    cluster.write(lambda tx: tx.change(cluster.volume(), transfer=VolumeTransfer("t", "b", started_at=cluster.now)))
    points = minutes.finish(cluster.store, {}, {}, cluster.now + MINUTE).points
    assert [mark.text for mark in points[db.id].marks] == ["move of volume data"]


def write(database: UsageDatabase, *minutes: int) -> list[int]:
    for minute in minutes:
        database.write(UsageMinute(minute=minute, points={"web": UsagePoint(cpus=1), "db": UsagePoint(cpus=2)}))
    points = database.read("web").points
    assert {point.cpus for point in points.values()} == {1}
    return sorted(points)


def test_file_keeps_a_day_and_does_not_grow(tmp_path: Path) -> None:
    database = UsageDatabase(tmp_path / "usage.db")
    assert write(database, 1, 2, KEPT_MINUTES + 1) == [2, KEPT_MINUTES + 1]
    size = (tmp_path / "usage.db").stat().st_size
    write(database, *range(2000, 200_000, 1000))
    assert (tmp_path / "usage.db").stat().st_size == size


@pytest.mark.parametrize("wrong", [5, 500_000])
def test_minute_with_a_wrong_clock_costs_one_minute_of_history_at_most(tmp_path: Path, wrong: int) -> None:
    database = UsageDatabase(tmp_path / "usage.db")
    write(database, *range(9000, 9010))
    assert write(database, wrong) == [wrong]
    assert write(database, 9011)[-10:] == [*range(9001, 9010), 9011]


def test_damaged_file_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "usage.db").write_bytes(b"damaged" * 1000)
    database = UsageDatabase(tmp_path / "usage.db")
    with pytest.raises(Unavailable, match="not a database"):
        write(database, 1)
    assert write(database, 2) == [2]


@pytest.mark.slow
async def test_new_leader_continues_the_history_of_a_lost_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    start = time.time_ns()
    monkeypatch.setattr(recorder, "SAMPLE_SECONDS", 0.3)
    monkeypatch.setattr(recorder, "time_ns", lambda: start + 60 * (time.time_ns() - start))
    async with local_nodes(tmp_path, 3, monkeypatch) as (first, second, third):
        first_id = await first.init()
        await second.join_as_manager(first)
        await third.join_as_manager(first)
        own_id = second.api.status().node_id
        copy = UsageDatabase(second.folder / "usage.db")
        await eventually("a follower has points", lambda: len(copy.read(own_id).points) > 1)
        await first.stop()
        last = max(copy.read(first_id).points)
        await eventually("the new leader records", lambda: max(copy.read(own_id).points) > last + 1)

        history = await read_copies(third.api.streams(), third.api.view(), first_id)
        assert last in history.points
        assert any(point.memory and point.disks for point in history.points.values())
