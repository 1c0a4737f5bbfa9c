"""The rules, for other shapes than those in the tests of the commands."""

import shlex
from dataclasses import replace

import pytest

from core.docker.images import PROJECT_PATH
from core.errors import FailedPrecondition
from core.model import (
    Availability,
    ContainerStatus,
    HostPath,
    HostPathSpec,
    Mount,
    MountType,
    NodeState,
    Placement,
    Release,
    ReleaseOptions,
    Role,
    ServiceMode,
    TaskState,
    VolumeAction,
    VolumeCommand,
    VolumeOptions,
)
from core.model.releases import Origin
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.paths import SHARED
from core.settings.releases import State
from core.settings.routes import route_labels
from core.settings.sidecars import SHARES, SIDECAR_OF
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Deployment, Proposal
from manager.hazards.writers import without_second_writer
from manager.transactions.services import remove_service
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

NFS = mount(options={"type": "nfs"})
FOLDER = Mount(MountType.BIND, "/srv/data", "/data")
PER_SLOT = replace(mount("data-{{.Task.Slot}}"), target="/data")
SUBPATH = replace(mount(), volume=VolumeOptions(subpath="18"))


@pytest.fixture
def cluster():
    return VolumeCluster()


def service(name, *mounts, replicas=1, **container):
    spec = using(*mounts, name=name, replicas=replicas)
    task = replace(spec.task, container=replace(spec.task.container, **container))
    return replace(spec, task=task, labels={STACK: "shop"})


def judge(cluster, code, *specs, **fields):
    proposal = Proposal({spec.name: spec for spec in specs}, **fields)
    return [hazard for hazard in hazards_of(cluster.store, proposal) if hazard.code == code]


def outcome(hazards):
    if not hazards:
        return "silent"
    return "refused" if hazards[0].refusal else "warned"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (service("db", NFS), service("pg", NFS), "refused"),
        (service("db", PER_SLOT, replicas=2), service("pg", PER_SLOT, replicas=2), "refused"),
        (service("db", image="pyswarm.invalid/shop/db"), service("pg", image="pyswarm.invalid/shop/pg"), "refused"),
        (service("db"), replace(service("pg"), mode=ServiceMode.GLOBAL, replicas=None), "refused"),
        (service("db"), service("pg", image="other"), "warned"),
        (service("db"), service("pg", args=("backup",)), "warned"),
        (service("db"), service("pg", mount(sharing="all")), "warned"),
        (service("db"), service("pg", mount(read_only=True)), "silent"),
        (service("db"), service("pg", SUBPATH), "silent"),
        (service("db", replicas=0), service("pg"), "silent"),
    ],
)
def test_new_writer_beside_a_service_that_has_left_the_files(cluster, old, new, expected):
    cluster.deploy(old)
    assert outcome(judge(cluster, "second-writer", new, deployment=Deployment("shop"))) == expected


OLD_LAYOUT = replace(mount(), target="/var/lib/postgresql/data/")


@pytest.mark.parametrize(
    ("container", "is_refused"),
    [
        ({"image": "postgres"}, True),
        ({"image": "docker.io/library/postgres:18.1-alpine@sha256:0"}, True),
        ({"image": "public.ecr.aws/docker/library/postgres:19beta1", "args": ("-c", "fsync=off")}, True),
        ({"image": "postgres:17"}, False),
        ({"image": "postgres:9.6"}, False),
        ({"image": "postgres:latest@sha256:0"}, False),
        ({"image": "example/postgres:18"}, False),
        ({"image": "postgres:18", "env": ("PGDATA=/var/lib/postgresql/data",)}, False),
        ({"image": "postgres:18", "args": ("pg_basebackup",)}, False),
        ({"image": "postgres:18", "command": ("sh",)}, False),
    ],
)
def test_postgres_from_18_is_refused_with_the_earlier_mount(cluster, container, is_refused):
    cluster.deploy(service("db", OLD_LAYOUT, image="postgres:17"))
    hazards = judge(cluster, "settings", service("db", OLD_LAYOUT, **container))
    assert any(hazard.refusal for hazard in hazards) == is_refused


def test_postgres_that_runs_an_earlier_latest_can_be_deployed_again(cluster):
    cluster.deploy(service("db", OLD_LAYOUT, image="postgres:latest@sha256:0"))
    assert not judge(cluster, "settings", service("db", OLD_LAYOUT, image="postgres"))


@pytest.mark.parametrize(
    ("copy", "expected"),
    [
        ({"image": "postgres:17", "args": ("-c", "fsync=on")}, "refused"),
        ({"image": "postgis/postgis:17", "args": ("/usr/bin/postgres", "-c", "fsync=on")}, "refused"),
        ({"image": "postgres:17", "args": ("pg_dump",)}, "silent"),
        ({"image": "busybox"}, "silent"),
    ],
)
def test_second_server_on_a_database_is_refused_with_any_flags(cluster, copy, expected):
    cluster.deploy(service("db", OLD_LAYOUT, image="postgres:17"))
    assert outcome(judge(cluster, "second-writer", service("copy", OLD_LAYOUT, **copy))) == expected


def postgres(tag, target, directory="", subpath=""):
    volume = replace(mount(), target=f"/var/lib/postgresql{target}", volume=VolumeOptions(subpath=subpath))
    return service("db", volume, image=f"postgres:{tag}", env=(f"PGDATA={directory}",) if directory else ())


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


NO_VOLUME = Mount(MountType.TMPFS, "", "/tmp")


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


@pytest.mark.parametrize("source", [mount(), mount(sharing="all"), FOLDER])
@pytest.mark.parametrize("image", ["postgres:17", "own"])
def test_run_cannot_write_to_the_files_of_a_running_database(cluster, source, image):
    def writable(spec):
        mounts = without_second_writer(cluster.store, spec, has_command=True).task.container.mounts
        return [mount.target for mount in mounts if not mount.read_only]

    data = replace(source, target=OLD_LAYOUT.target)
    spec = service("db", data, mount("dumps"), image=image, args=("./start",))
    assert writable(spec) == [OLD_LAYOUT.target, "/dumps"]
    cluster.deploy(spec)
    assert writable(spec) == ["/dumps"]
    with pytest.raises(FailedPrecondition, match="allows one writer"):
        without_second_writer(cluster.store, spec, has_command=False)
    for args in (("-c", "fsync=off"), ("postgres",)):
        with pytest.raises(FailedPrecondition, match="allows one writer"):
            writable(service("db", data, image=image, args=args))


def test_correction_of_a_database_s_path_is_no_change_of_its_directory(cluster):
    cluster.deploy(postgres("17", "/dta"))
    assert not judge(cluster, "hidden", postgres("17", "/data"))


def test_mount_and_data_directory_may_move_together(cluster):
    cluster.deploy(service("db", mount(), image="redis"))
    moved = service("db", replace(mount(), target="/redis"), image="redis", args=("--dir", "/redis"))
    assert not judge(cluster, "hidden", moved)


def test_database_on_one_node_does_not_become_global(cluster):
    spec = postgres("17", "/data")
    cluster.deploy(spec)
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert outcome(judge(cluster, "split", replace(spec, mode=ServiceMode.GLOBAL))) == "refused"


def test_two_kinds_of_databases_cannot_swap_their_volumes(cluster):
    def specs(of_postgres, of_redis):
        db = service("db", replace(mount(of_postgres), target=OLD_LAYOUT.target), image="postgres:17")
        return db, service("cache", replace(mount(of_redis), target="/data"), image="redis")

    for spec in specs("one", "two"):
        cluster.deploy(spec)
    assert [bool(hazard.refusal) for hazard in judge(cluster, "hidden", *specs("two", "one"))] == [True, True]


def test_volume_with_local_data_gets_no_driver_options(cluster):
    assert not judge(cluster, "split", service("db", NFS))
    cluster.deploy(service("db", mount()))
    assert outcome(judge(cluster, "split", service("db", NFS))) == "refused"


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (postgres("17", "/data", "/pgdata"), "refused"),
        (postgres("17", "/data", "/var/lib/postgresql/pgdata"), "refused"),
        (postgres("17", "/data", "/var/lib/postgresql/data/pgdata"), "silent"),
        (postgres("18", "/other", "/var/lib/postgresql/pgdata"), "silent"),
        (service("db", Mount(MountType.TMPFS, "", "/pg"), image="postgres:17", env=("PGDATA=/pg",)), "silent"),
    ],
)
def test_data_directory_in_the_container_s_own_files_is_refused(cluster, spec, expected):
    assert outcome(judge(cluster, "settings", spec)) == expected
    cluster.deploy(spec)
    assert not judge(cluster, "settings", spec)


@pytest.mark.parametrize(("args", "expected"), [(("-c", "fsync=on"), "refused"), (("pg_dump",), "silent")])
def test_second_server_in_a_sidecar_is_refused(cluster, args, expected):
    cluster.deploy(postgres("17", "/data"))
    sidecar = service("copy", image="postgres:17", args=args)
    task = replace(sidecar.task, container=replace(sidecar.task.container, mounts=()))
    sidecar = replace(sidecar, task=task, labels={SIDECAR_OF: "db", SHARES: "volumes"})
    assert outcome(judge(cluster, "second-writer", sidecar)) == expected


def test_label_allows_no_second_server(cluster):
    shared = replace(mount(sharing="all"), target=OLD_LAYOUT.target)
    cluster.deploy(service("db", shared, image="postgres:17"))
    assert outcome(judge(cluster, "second-writer", service("copy", shared, image="postgres:17"))) == "refused"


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


def test_folder_with_a_home_counts_like_a_volume(cluster):
    cluster.deploy(service("db", FOLDER))
    home = HostPath("p", spec=HostPathSpec("/srv/data"), node_id="a", hostname="a", is_home=True)
    cluster.write(lambda tx: tx.create(home))
    renamed, shop = service("pg", FOLDER), Deployment("shop")
    assert outcome(judge(cluster, "second-writer", renamed, deployment=shop)) == "refused"
    (pruned,) = judge(cluster, "second-writer", renamed, deployment=shop, removed=["db"])
    assert "while db is still stopping" in pruned.message
    assert not judge(cluster, "second-writer", renamed, deployment=Deployment("shop", is_safe=True), removed=["db"])
    assert judge(cluster, "hidden", adopted_paths={"/srv/data": cluster.node("b")})
    assert not judge(cluster, "hidden", adopted_paths={"/srv/data": cluster.node("a")})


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


def test_scaling_down_names_the_volumes_of_the_removed_slots(cluster):
    cluster.deploy(service("db", PER_SLOT, replicas=3))
    (hazard,) = judge(cluster, "stopped", service("db", PER_SLOT, replicas=2))
    assert "stops serving volume data-3 on" in hazard.message


def test_weaker_settings_have_warnings(cluster):
    cluster.add_target()
    cluster.deploy(service("db", mount(backup="offsite")))
    assert [item.message for item in judge(cluster, "settings", service("db"))] == ["volume data gets no more backups"]
    assert judge(cluster, "split", service("db", mount(placement="any")))
    assert judge(cluster, "split", volume_placement="prefer")
    assert not judge(cluster, "split", volume_placement="move")


def test_node_label_that_excludes_a_database_has_a_warning(cluster):
    spec = service("db")
    cluster.deploy(replace(spec, task=replace(spec.task, placement=Placement(constraints=("node.labels.db!=no",)))))
    home = cluster.node(cluster.volume().node_id)
    assert not judge(cluster, "stopped", updated_node=home)
    assert judge(cluster, "stopped", updated_node=replace(home, spec=replace(home.spec, labels={"db": "no"})))


@pytest.mark.parametrize(("volume", "expected"), [(mount(), "warned"), (NFS, "silent")])
def test_drain_of_a_replica_with_its_node_s_own_volume(cluster, volume, expected):
    cluster.deploy(using(volume, name="web", replicas=3, placement=Placement(max_replicas=1)))
    node = cluster.node("a")
    drained = replace(node, spec=replace(node.spec, availability=Availability.DRAIN))
    assert outcome(judge(cluster, "split", updated_node=drained)) == expected


def test_rebalance_leaves_a_written_path_unless_it_is_shared(cluster):
    cluster.deploy(service("own", FOLDER, replicas=2))
    cluster.deploy(replace(service("shared", FOLDER, replicas=2), labels={SHARED: "/data"}))
    cluster.deploy(service("nfs", NFS, replicas=2))
    (hazard,) = judge(cluster, "left-over", rebalanced=["own", "shared", "nfs"])
    assert hazard.message.startswith("own stays where it is")


def test_first_mount_at_an_image_s_volume_starts_without_its_data(cluster):
    task = cluster.only_task(cluster.deploy(service("db", mount("other"))))
    status = replace(task.status, container=ContainerStatus(image_volumes=("/data",)))
    cluster.write(lambda tx: tx.update(replace(task, status=status)))
    assert "is lost" in judge(cluster, "unnamed-volume", removed=["db"])[0].message
    assert "does not get the present data" in judge(cluster, "unnamed-volume", service("db"))[0].message


@pytest.mark.parametrize(
    ("origin", "expected"),
    [
        (Origin("first", (), "./wiki/docker/"), "silent"),
        (Origin("first", ("fork",), "./wiki/docker/"), "warned"),
        (Origin("first", ("remote",), "./shop/docker/"), "warned"),
        (Origin(folder="shop/docker"), "warned"),
        (Origin("other", ("other",), "./wiki/docker/"), "refused"),
    ],
)
def test_only_a_clearly_different_repository_is_refused(cluster, origin, expected):
    cluster.deploy(service("db"))
    options = ReleaseOptions(origin=Origin("first", ("remote",), "./wiki/docker/"))
    cluster.write(lambda tx: tx.create(Release("r", stack="shop", number=1, state=State.SUCCEEDED, options=options)))
    deployment = Deployment("shop", origin=origin, is_named_by_folder=True)
    assert outcome(judge(cluster, "other-project", deployment=deployment)) == expected


def test_top_folder_of_a_repository_is_named_with_its_first_commit(cluster):
    cluster.deploy(service("db"))
    options = ReleaseOptions(origin=Origin("0123456789", (), "./"))
    cluster.write(lambda tx: tx.create(Release("r", stack="shop", number=1, state=State.SUCCEEDED, options=options)))
    deployment = Deployment("shop", origin=Origin(folder="other/shop"), is_named_by_folder=True)
    (hazard,) = judge(cluster, "other-project", deployment=deployment)
    assert "the top folder of a Git repository whose first commit is 0123456 " in hazard.message


@pytest.mark.parametrize(
    ("source", "target", "env", "expected"),
    [
        (mount(), "/var/lib/postgresql/", (), "refused"),
        (mount(), "/var/lib/postgresql/18/docker", (), "refused"),
        (mount(sharing="all"), "/var/lib/mysql", (), "refused"),
        (mount(placement="any"), "/data/db", (), "refused"),
        (FOLDER, "/data/db", (), "refused"),
        (mount(), "/pg", ("PGDATA=/pg/data",), "refused"),
        (mount(), "/pg", ("PGDATA=/pg/{{.Task.Slot}}",), "warned"),
        (mount(), "/uploads", ("PGDATA=/pg",), "warned"),
        (mount(), "/var/lib/mysql-files", (), "warned"),
        (mount(read_only=True), "/data/db", (), "silent"),
        (PER_SLOT, "/data/db", (), "silent"),
    ],
)
def test_second_replica_is_refused_only_on_a_database_s_directory(cluster, source, target, env, expected):
    spec = service("db", replace(source, target=target), env=env)
    cluster.deploy(spec)
    assert outcome(judge(cluster, "second-writer", replace(spec, replicas=2))) == expected


@pytest.mark.parametrize(
    ("image", "target", "expected"),
    [
        ("busybox", "/var/lib/postgresql/data", "refused"),
        ("redis:8", "/data", "refused"),
        ("docker.elastic.co/elasticsearch/elasticsearch", "/usr/share/elasticsearch/data", "refused"),
        ("redis:8", "/usr/local/etc/redis", "silent"),
        ("postgres", "/data", "silent"),
        ("busybox", "/data", "silent"),
    ],
)
def test_new_database_with_two_replicas_is_refused(cluster, image, target, expected):
    spec = service("db", replace(mount(), target=target), replicas=2, image=image)
    assert outcome(judge(cluster, "second-writer", spec)) == expected


@pytest.mark.parametrize(
    ("target", "expected"), [("/data", "warned"), ("/var/log/postgresql", "silent"), ("/root/.cache", "silent")]
)
def test_equal_services_may_share_logs_and_caches(cluster, target, expected):
    twins = [service(name, replace(mount(), target=target)) for name in ("one", "two")]
    assert outcome(judge(cluster, "second-writer", *twins)) == expected


@pytest.mark.parametrize(("source", "code"), [(mount(), "split"), (NFS, "second-writer")])
def test_one_replica_per_node_separates_only_local_databases(cluster, source, code):
    spec = service("db", replace(source, target="/data/db"))
    cluster.deploy(spec)
    apart = replace(spec, replicas=2, task=replace(spec.task, placement=Placement(max_replicas=1)))
    assert outcome(judge(cluster, code, apart)) == "refused"


@pytest.mark.parametrize(("replicas", "expected"), [(2, "silent"), (3, "silent"), (4, "refused")])
def test_database_that_has_several_replicas_may_keep_them(cluster, replicas, expected):
    spec = service("db", replace(mount(), target="/data/db"), replicas=3)
    cluster.deploy(spec)
    assert outcome(judge(cluster, "second-writer", replace(spec, replicas=replicas))) == expected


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


def test_scaling_a_crashing_service_to_0_warns_of_its_logs(cluster):
    spec = service("web")
    cluster.deploy(spec)
    assert "logs" not in str(judge(cluster, "stopped", replace(spec, replicas=0)))
    (task,) = cluster.store.tasks()
    cluster.report(task.id, TaskState.FAILED)
    assert "deletes the logs" in str(judge(cluster, "stopped", replace(spec, replicas=0)))


def test_move_gets_a_warning_while_the_managers_can_lose_no_further_one(cluster):
    cluster.deploy(service("db", mount(placement="move")))
    for name in "abc":
        cluster.change_node(name, role=Role.MANAGER)
    home = cluster.node(cluster.volume().node_id)
    changes = (
        {"volume_commands": [VolumeCommand(VolumeAction.MOVE, "data")]},
        {"volume_commands": [VolumeCommand(VolumeAction.RESTORE, "data")]},
        {"updated_node": replace(home, spec=replace(home.spec, availability=Availability.DRAIN))},
        {"volume_commands": [VolumeCommand(VolumeAction.RESTORE, "data", new_name="trial")]},
    )

    def warned() -> list[bool]:
        found = (judge(cluster, "stopped", **change) for change in changes)
        return [any("only 2 of 3 managers are up" in hazard.message for hazard in hazards) for hazards in found]

    assert warned() == [False] * 4
    cluster.set_state(cluster.other_node(), NodeState.DOWN)
    assert warned() == [True, True, True, False]


def test_canary_on_a_writable_folder_gets_a_warning_with_each_new_task_spec(cluster):
    def with_canary(spec, **labels):
        routes = route_labels([Route("a.test", port=80)])
        return replace(spec, labels={**spec.labels, **routes, "pyswarm.canary.steps": "10", **labels})

    web = with_canary(service("web", FOLDER))
    (hazard,) = judge(cluster, "second-writer", web)
    assert "old and new tasks both write to folder /srv/data" in hazard.message
    assert not judge(cluster, "second-writer", with_canary(service("web", replace(FOLDER, read_only=True))))
    assert not judge(cluster, "second-writer", with_canary(web, **{SHARED: "/data"}))
    cluster.deploy(web)
    assert not judge(cluster, "second-writer", web)
    assert outcome(judge(cluster, "second-writer", with_canary(service("web", FOLDER, image="next")))) == "warned"
