"""The rules, for other shapes than those in the tests of the commands."""

from dataclasses import replace

import pytest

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
)
from core.model.releases import Origin
from core.model.routes import Route
from core.settings.paths import SHARED
from core.settings.releases import State
from core.settings.routes import route_labels
from core.settings.sidecars import SHARES, SIDECAR_OF
from manager.hazards.proposal import Deployment
from manager.hazards.writers import without_second_writer
from manager.transactions.services import remove_service
from tests.support.memory.volume_cluster import VolumeCluster, mount, using
from tests.unit.manager.hazards.proposals import (
    FOLDER,
    NFS,
    OLD_LAYOUT,
    PER_SLOT,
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


def test_database_on_one_node_does_not_become_global(cluster):
    spec = postgres("17", "/data")
    cluster.deploy(spec)
    cluster.write(lambda tx: remove_service(tx, "db"))
    assert outcome(judge(cluster, "split", replace(spec, mode=ServiceMode.GLOBAL))) == "refused"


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
