"""The changes after which a service would not find its data."""

import shlex
from dataclasses import replace

import pytest

from core.docker.images import PROJECT_PATH
from core.model import (
    Mount,
    MountType,
    VolumeOptions,
)
from manager.hazards.proposal import Deployment
from manager.transactions.services import remove_service
from tests.support.memory.volume_cluster import VolumeCluster, mount
from tests.unit.manager.hazards.proposals import (
    FOLDER,
    NFS,
    NO_VOLUME,
    OLD_LAYOUT,
    SUBPATH,
    judge,
    outcome,
    postgres,
    service,
)


@pytest.fixture
def cluster():
    return VolumeCluster()


@pytest.mark.parametrize(
    ("old", "new", "is_refused"),
    [
        (postgres("17", "/data"), postgres("17", "/data", "/var/lib/postgresql/data/pgdata"), True),
        (postgres("17", "/data", "/var/lib/postgresql/data/pgdata"), postgres("17", "/data"), True),
        (postgres("17", "/data"), postgres("17", ""), True),
        (postgres("17", "/data"), postgres("18", ""), True),
        (postgres("latest", "/data"), postgres("latest", ""), True),
        (postgres("17", "/data"), postgres("17", "/data", subpath="17"), True),
        (postgres("17", "/data"), postgres("17.2", "/data", "/var/lib/postgresql/data/"), False),
        (postgres("17", "/data"), postgres("17", "/pgdata", "/var/lib/postgresql/pgdata"), False),
        (postgres("latest", ""), postgres("18", "", "/var/lib/postgresql/18/docker"), False),
    ],
)
def test_postgres_must_find_its_data_in_the_volume_again(cluster, old, new, is_refused):
    cluster.deploy(old)
    assert any(hazard.refusal for hazard in judge(cluster, "hidden", new)) == is_refused
    assert not judge(cluster, "hidden", new, left_data=["data"])
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert any(hazard.refusal for hazard in judge(cluster, "hidden", new)) == is_refused, "after its removal"


@pytest.mark.parametrize(
    ("image", "before", "after", "expected"),
    [
        ("redis:8", "redis-server", "redis-server --appendonly yes", "refused"),
        ("redis:8", "--appendonly yes", "--appendonly yes --dir /tmp", "refused"),
        ("own", "redis-server", "sh -c 'id; exec redis-server --appendonly \"yes\"'", "refused"),
        ("redis:8", "", "redis-server /etc/redis.conf", "refused"),
        ("redis:8", "", "--appendonly no --dir /data/ --maxmemory 1g", "silent"),
        ("redis:8", "--appendonly yes", "redis-check-aof", "silent"),
        ("own", "", "--dir /tmp", "silent"),
    ],
)
def test_flags_that_choose_other_data_files_are_refused(cluster, image, before, after, expected):
    old, new = (service("db", mount(), image=image, args=tuple(shlex.split(text))) for text in (before, after))
    cluster.deploy(old)
    assert outcome(judge(cluster, "hidden", new)) == expected
    assert not judge(cluster, "hidden", new, left_data=["data"])
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert outcome(judge(cluster, "hidden", new)) == expected, "after its removal"


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (service("db", FOLDER), "refused"),
        (service("db", replace(mount(), target="/dta")), "refused"),
        (service("db", replace(mount(), target="/files"), env=("VERSION=2",)), "refused"),
        (service("db", replace(mount(), target="/files"), image="other"), "warned"),
        (service("db", replace(NFS, source="other")), "refused"),
        (service("db", Mount(MountType.TMPFS, "", "/data")), "refused"),
    ],
)
def test_program_must_find_its_volume_at_the_same_path(cluster, new, expected):
    cluster.deploy(service("db", mount()))
    assert outcome(judge(cluster, "hidden", new)) == expected
    assert not judge(cluster, "hidden", new, left_data=["data"])


@pytest.mark.parametrize("other", [FOLDER, replace(mount(), target="/dta"), NO_VOLUME])
def test_removed_stack_must_find_its_volume_at_the_same_path(cluster, other):
    new = service("db", other)
    cluster.deploy(service("db", mount()))
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert outcome(judge(cluster, "hidden", new, deployment=Deployment("shop"))) == "refused"


def test_volume_that_was_dropped_before_a_removal_is_not_missed(cluster):
    cluster.update(cluster.deploy(service("db", mount())).id, service("db", NO_VOLUME))
    cluster.follow()
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert not judge(cluster, "hidden", service("db", NO_VOLUME), deployment=Deployment("shop"))


def test_renamed_build_must_find_its_volume_at_the_same_path(cluster):
    cluster.deploy(service("web", mount(), image="pyswarm.invalid/shop/web"))
    renamed = service("app", replace(mount(), target="/dta"), image="pyswarm.invalid/shop/app")
    assert outcome(judge(cluster, "hidden", renamed, removed=["web"])) == "refused"


def test_only_a_rollback_or_another_program_may_drop_a_volume(cluster):
    cluster.deploy(service("db", mount()))
    dropped = service("db", NO_VOLUME)
    assert outcome(judge(cluster, "hidden", dropped)) == "refused"
    assert outcome(judge(cluster, "hidden", dropped, is_rollback=True)) == "warned"
    proxy = service("db", NO_VOLUME, image="proxy")
    assert outcome(judge(cluster, "hidden", proxy)) == "warned"


def test_correction_of_a_database_s_path_is_no_change_of_its_directory(cluster):
    cluster.deploy(postgres("17", "/dta"))
    assert not judge(cluster, "hidden", postgres("17", "/data"))


def test_mount_and_data_directory_may_move_together(cluster):
    cluster.deploy(service("db", mount(), image="redis"))
    moved = service("db", replace(mount(), target="/redis"), image="redis", args=("--dir", "/redis"))
    assert not judge(cluster, "hidden", moved)


def test_two_kinds_of_databases_cannot_swap_their_volumes(cluster):
    def specs(of_postgres, of_redis):
        db = service("db", replace(mount(of_postgres), target=OLD_LAYOUT.target), image="postgres:17")
        return db, service("cache", replace(mount(of_redis), target="/data"), image="redis")

    for spec in specs("one", "two"):
        cluster.deploy(spec)
    assert [bool(hazard.refusal) for hazard in judge(cluster, "hidden", *specs("two", "one"))] == [True, True]


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (postgres("17", "/data", "/var/lib/postgresql/data/pgdata"), "refused"),
        (postgres("17", "/data"), "silent"),
    ],
)
def test_renamed_postgres_must_find_its_data(cluster, new, expected):
    cluster.deploy(postgres("17", "/data"))
    assert outcome(judge(cluster, "hidden", replace(new, name="pg"), removed=["db"])) == expected


@pytest.mark.parametrize(("target", "expected"), [("", "refused"), ("/dat", "refused"), ("/data", "silent")])
def test_postgres_must_find_its_data_after_its_removal(cluster, target, expected):
    cluster.deploy(postgres("17", "/data"))
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert outcome(judge(cluster, "hidden", postgres("17", target))) == expected


@pytest.mark.parametrize(
    "replacement",
    [
        mount("uploads"),
        Mount(MountType.TMPFS),
        replace(mount("shop.data"), volume=VolumeOptions(labels={PROJECT_PATH: "./data"})),
    ],
    ids=["another program's volume", "tmpfs", "a project's folder"],
)
def test_database_gets_no_mount_without_a_database_in_place_of_its_volume(cluster, replacement):
    cluster.deploy(postgres("17", "/data"))
    cluster.deploy(service("web", mount("uploads")))
    changed = service("db", replace(replacement, target=OLD_LAYOUT.target), image="postgres:17")
    assert outcome(judge(cluster, "hidden", changed)) == "refused"


@pytest.mark.parametrize(
    ("mounts", "text"),
    [
        ([FOLDER], "volume data is no longer mounted by db"),
        ([SUBPATH], "change of the subpath"),
        ([mount(), replace(mount("log"), target="/data/wal")], "at /data/wal hides"),
    ],
)
def test_changed_mount_hides_data(cluster, mounts, text):
    cluster.deploy(service("db"))
    (hazard,) = judge(cluster, "hidden", service("db", *mounts))
    assert text in hazard.message
    assert not judge(cluster, "hidden", service("db", replace(mount(), target="/data/"), mount("database")))


def test_service_that_returns_with_another_volume_is_told_of_its_old_one(cluster):
    db = cluster.deploy(service("db"))
    cluster.write(lambda tx: tx.delete(type(db), db.id))
    assert judge(cluster, "hidden", service("db", mount("new")))
    assert not judge(cluster, "hidden", service("db"))


def test_volume_with_data_is_not_called_empty(cluster):
    cluster.deploy(service("db"))
    cluster.deploy(service("other", mount("full")))
    (hazard,) = judge(cluster, "hidden", service("db", replace(mount("full"), target="/data")))
    assert "empty" not in hazard.message


@pytest.mark.parametrize(
    ("new", "expected"),
    [(replace(mount("new"), target="/data"), "refused"), (mount(), "silent"), (mount("new"), "silent")],
)
def test_service_that_is_renamed_with_its_volume_must_not_start_empty(cluster, new, expected):
    cluster.deploy(service("db", mount()))
    assert outcome(judge(cluster, "hidden", service("pg", new), removed=["db"])) == expected
