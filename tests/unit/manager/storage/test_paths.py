"""Tasks go to nodes that have the sources of their bind mounts, and stay with the folders that they write."""

from dataclasses import replace
from io import BytesIO

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument, ResourceExhausted
from core.model import (
    Availability,
    HostPath,
    HostPathSpec,
    NodeState,
    NodeVolumes,
    PathKind,
    PathState,
    RunOptions,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskState,
    UpdateOrder,
)
from core.settings.paths import MAX_PATHS, PREFIX, SHARED
from core.timing import NODE_GRACE_PERIOD
from manager.control.explain import Scratch, explain_service
from manager.dispatcher.nodes import Machine, register
from manager.rules.paths import orders_of
from manager.server.recovery import with_first_node
from manager.state.backup import read_copy, write_copy
from manager.state.store import Commit
from manager.storage.feed import concerned_nodes
from manager.storage.migrations import replaced_volumes
from manager.storage.paths import advice, commands
from manager.transactions.nodes import remove_node
from manager.validation import validate_service_spec
from pyswarm.daemon.metrics.volumes import path_metric
from tests.support.data.path_specs import PROJECT, mounting
from tests.support.memory.small_cluster import SmallCluster
from tests.support.memory.stage import make_node

DATA, LOGS = "/srv/shop/data", "/srv/shop/logs"
FULL, EMPTY = PathState(kind=PathKind.CONTENT, is_folder=True), PathState(kind=PathKind.EMPTY, is_folder=True)
FILE = PathState(kind=PathKind.CONTENT)
NFS = replace(FULL, is_network=True, inode=77)
NO_DISK = PathState(kind=PathKind.UNKNOWN, error="waits for the disk at /srv")


class Hosts(SmallCluster):
    """A cluster with the nodes a, b and c, whose agents report the entries of `disks`."""

    def __init__(self) -> None:
        super().__init__()
        self.disks: dict[str, dict[str, PathState]] = {}
        for name in "abc":
            self.add(name)

    def add(self, name: str, hostname: str = "") -> None:
        node = make_node(name)
        assert node.description is not None
        description = replace(node.description, hostname=hostname or name)
        self.disks[name] = {}
        self.put_node(replace(node, description=description))

    def put(self, names: str, state: PathState, path: str = DATA) -> None:
        for name in names:
            self.disks[name][path] = replace(state, device=ord(name), inode=state.inode or ord(name))

    def run(self) -> None:
        """Let the nodes that are ready check their paths and run their tasks."""
        for _ in range(4):
            self.settle()
            down = [node.id for node in self.store.nodes() if node.status.state is NodeState.DOWN]
            for node in list(self.store.nodes()):
                if node.id not in down and not node.other_version_since:
                    self._report_paths(node.id)
            self.run_agents(without=down)
            self.wait(6)

    def _report_paths(self, name: str) -> None:
        states = []
        for order in orders_of(self.store, name):
            if order.creates and order.path not in self.disks[name]:
                self.put(name, EMPTY, order.path)
            found = self.disks[name].get(order.path, PathState())
            states.append(replace(found, path_id=order.path_id, since=order.since))
        self.put_node(replace(self.node(name), volumes=NodeVolumes(paths=tuple(states))))

    def deploy(self, wanted: ServiceSpec) -> Service:
        validate_service_spec(wanted)
        known = self.store.service_by_name(wanted.name)
        service = self.update(known.id, wanted) if known else self.create(wanted)
        self.run()
        return service

    def restart(self, service: Service) -> None:
        wanted = self.service(service.id).spec
        self.deploy(replace(wanted, task=replace(wanted.task, force_update=wanted.task.force_update + 1)))

    def places(self, service: Service) -> str:
        running = (task for task in self.live(service.id) if task.status.state is TaskState.RUNNING)
        return "".join(sorted(task.node_id for task in running))

    def having(self, path: str = DATA) -> str:
        return "".join(name for name, disk in self.disks.items() if path in disk)

    def explain(self, service: Service) -> str:
        return explain_service(Scratch(self.store.transaction(), (), self.now), self.service(service.id)).message

    def power_off(self, name: str) -> None:
        self.miss_heartbeats(name)
        self.wait(NODE_GRACE_PERIOD / SECOND)
        self.run()

    def power_on(self, name: str) -> None:
        description = self.node(name).description
        assert description is not None
        self.write(lambda tx: register(tx, name, description, Machine(addr=""), self.now))
        self.settle()

    def drain(self, name: str) -> None:
        node = self.node(name)
        self.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))
        self.run()

    def adopt(self, name: str, creates: bool = False) -> None:
        self.write(lambda tx: commands.adopt(tx, self.new_id(), HostPathSpec(DATA, node=name, creates=creates)))
        self.run()


@pytest.fixture
def hosts() -> Hosts:
    return Hosts()


@pytest.fixture
def db(hosts: Hosts) -> Service:
    """A service that has written DATA on node b. The other nodes have an empty folder of that name."""
    service = hosts.deploy(mounting(DATA))
    hosts.put("b", FULL)
    hosts.put("ac", EMPTY)
    hosts.run()
    return service


def test_replicas_spread_over_the_nodes_that_have_the_path(hosts: Hosts) -> None:
    hosts.put("ac", FULL)
    hosts.put("b", EMPTY)
    assert hosts.places(hosts.deploy(mounting(DATA, replicas=4, read_only=True))) == "aacc"


def test_node_of_another_version_delays_only_the_creation_of_a_folder(hosts: Hosts) -> None:
    hosts.change_node("c", other_version_since=1)
    hosts.put("a", FULL, "/srv/other")
    assert hosts.places(hosts.deploy(replace(mounting("/srv/other", read_only=True), name="reader"))) == "a"
    service = hosts.deploy(mounting(DATA))
    assert f"c does not report whether it has {DATA}" in hosts.explain(service)
    hosts.change_node("c", other_version_since=0)
    hosts.run()
    assert hosts.places(service) == "b"


def test_missing_folder_is_created_only_on_the_node_of_the_project(hosts: Hosts) -> None:
    service = hosts.deploy(mounting(DATA, replicas=2))
    assert (hosts.places(service), hosts.having()) == ("bb", "b")


def test_missing_folder_is_created_where_constraints_and_other_paths_allow(hosts: Hosts) -> None:
    assert hosts.places(hosts.deploy(mounting(DATA, on="node.hostname==c"))) == "c"
    assert hosts.places(hosts.deploy(mounting(DATA, LOGS, name="other"))) == "c"
    assert hosts.places(hosts.deploy(mounting(f"{DATA}/inner", name="inner"))) == "c"


def test_task_waits_for_a_path_that_may_not_be_created(hosts: Hosts) -> None:
    service = hosts.deploy(mounting(DATA, options="project"))
    assert f"no node has {DATA}" in hosts.explain(service)
    hosts.put("c", FULL)
    hosts.run()
    assert hosts.places(service) == "c"


def test_task_goes_to_the_node_with_its_device(hosts: Hosts) -> None:
    hosts.put("c", FILE, "/dev/ttyUSB0")
    plain = mounting(replicas=2)
    container = replace(plain.task.container, run_options=RunOptions(devices=("/dev/ttyUSB0:/dev/serial",)))
    assert hosts.places(hosts.deploy(replace(plain, task=replace(plain.task, container=container)))) == "cc"


def test_device_is_never_created(hosts: Hosts) -> None:
    hosts.deploy(mounting("/dev/dri", options="create"))
    assert hosts.having("/dev/dri") == ""


@pytest.mark.parametrize("elsewhere", [None, EMPTY])
def test_empty_folder_waits_for_a_node_that_is_down(hosts: Hosts, elsewhere: PathState | None) -> None:
    hosts.put("c", FULL)
    if elsewhere:
        hosts.put("b", elsewhere)
    hosts.power_off("c")
    service = hosts.deploy(mounting(DATA))
    assert hosts.places(service) == ""
    assert f"c does not report whether it has {DATA}" in hosts.explain(service)
    hosts.power_on("c")
    hosts.run()
    assert (hosts.places(service), hosts.having()) == ("c", "bc" if elsewhere else "c")


def test_written_folder_keeps_its_tasks(hosts: Hosts, db: Service) -> None:
    hosts.put("a", FULL)
    hosts.restart(db)
    hosts.change_leader()
    hosts.deploy(mounting(DATA, replicas=3))
    hosts.rebalance(db.id, 1, UpdateOrder.STOP_FIRST)
    hosts.run()
    assert hosts.places(db) == "bbb"
    hosts.remove_service(db.id)
    hosts.run()
    assert orders_of(hosts.store, "a") == ()
    assert hosts.places(hosts.deploy(mounting(DATA, options="project,create,node=a"))) == "b"


def test_readers_follow_the_home_even_without_a_label(hosts: Hosts, db: Service) -> None:
    reader = hosts.deploy(mounting(DATA, replicas=2, options=None, read_only=True, name="backup"))
    assert hosts.places(reader) == "bb"


def test_task_stays_on_its_home_while_that_is_down(hosts: Hosts, db: Service) -> None:
    before = hosts.live(db.id)
    hosts.power_off("b")
    assert hosts.live(db.id) == before
    assert f"{DATA} is on b, which is down" in hosts.explain(db)
    hosts.adopt("c")
    assert hosts.places(db) == "c"


def test_migration_is_due_again_after_the_adoption_of_its_folder(hosts: Hosts, db: Service) -> None:
    migrate = hosts.deploy(mounting(DATA, name="migrate", mode=ServiceMode.REPLICATED_JOB))
    hosts.power_off("b")
    assert replaced_volumes(hosts.store, hosts.service(migrate.id)) == ()
    hosts.adopt("c")
    assert replaced_volumes(hosts.store, hosts.service(migrate.id)) == (DATA,)


def test_metric_says_whether_the_home_is_up(hosts: Hosts, db: Service) -> None:
    def samples() -> list[tuple[dict[str, str], float]]:
        return [(sample.labels, sample.value) for sample in path_metric(hosts.store).samples]

    hosts.put("abc", NFS, LOGS)
    hosts.deploy(mounting(LOGS, name="logs"))
    assert samples() == [({"path": DATA, "home": "b"}, 1)]
    hosts.power_off("b")
    assert samples() == [({"path": DATA, "home": "b"}, 0)]


def test_drained_home_stops_the_task(hosts: Hosts, db: Service) -> None:
    hosts.drain("b")
    assert hosts.places(db) == ""
    assert "pyswarm node update --availability active b" in hosts.explain(db)
    (note,) = advice.of_drain(hosts.store, hosts.node("b"))
    assert f"{DATA} stays on b, so the tasks of db stop" in note


def test_removed_home_is_not_replaced_until_it_joins_again(hosts: Hosts, db: Service) -> None:
    hosts.power_off("b")
    with pytest.raises(FailedPrecondition, match=f"has the data of these folders: {DATA}"):
        hosts.write(lambda tx: remove_node(tx, "b", False, (), hosts.now))
    hosts.write(lambda tx: remove_node(tx, "b", True, (), hosts.now))
    hosts.run()
    assert "which was removed" in hosts.explain(db)
    hosts.add("d", hostname="b")
    hosts.disks["d"] = hosts.disks["b"]
    hosts.run()
    assert hosts.places(db) == "d"


def test_reinstalled_home_with_a_new_disk_gets_no_task(hosts: Hosts, db: Service) -> None:
    hosts.power_off("b")
    hosts.write(lambda tx: remove_node(tx, "b", True, (), hosts.now))
    hosts.add("d", hostname="b")
    hosts.put("d", replace(EMPTY, inode=hosts.disks["b"][DATA].inode))
    hosts.run()
    assert hosts.places(db) == ""


@pytest.mark.parametrize("mount_point", [None, replace(EMPTY, inode=5)])
def test_task_waits_if_the_data_is_not_mounted_after_a_reboot(
    hosts: Hosts, db: Service, mount_point: PathState | None
) -> None:
    hosts.power_off("b")
    del hosts.disks["b"][DATA]
    if mount_point:
        hosts.put("b", mount_point)
    hosts.power_on("b")
    hosts.report(hosts.live(db.id)[0].id, TaskState.FAILED)
    hosts.run()
    assert hosts.places(db) == ""
    assert f"{DATA} is no longer on b" in hosts.explain(db)
    hosts.adopt("b", creates=True)
    assert hosts.places(db) == "b"


def test_task_waits_for_the_disk_of_its_home_and_then_starts(hosts: Hosts, db: Service) -> None:
    hosts.put("b", NO_DISK)
    hosts.run()
    hosts.report(hosts.live(db.id)[0].id, TaskState.FAILED)
    hosts.run()
    assert hosts.places(db) == ""
    assert f"b {NO_DISK.error}" in hosts.explain(db)
    hosts.put("b", FULL)
    hosts.run()
    assert hosts.places(db) == "b"


def test_missing_disk_is_named_if_no_other_node_has_the_path(hosts: Hosts) -> None:
    hosts.put("b", NO_DISK)
    assert f"b {NO_DISK.error}" in hosts.explain(hosts.deploy(mounting(DATA, options="", read_only=True)))


@pytest.mark.parametrize(("constraint", "messages"), [("", [f"b {NO_DISK.error}"]), ("node.hostname!=b", [])])
def test_missing_disk_is_named_if_a_global_service_skips_its_node(
    hosts: Hosts, constraint: str, messages: list[str]
) -> None:
    hosts.put("ac", FULL)
    hosts.put("b", NO_DISK)
    assert hosts.places(hosts.deploy(mounting(DATA, options="", mode=ServiceMode.GLOBAL, on=constraint))) == "ac"
    assert [finding.message for finding in advice.of_paths(hosts.store)] == messages


def test_orders_keep_the_state_of_the_data_until_a_user_gives_it_up(hosts: Hosts, db: Service) -> None:
    def ordered() -> list[tuple[bool, PathState | None]]:
        return [(order.is_home, order.data) for name in "ab" for order in orders_of(hosts.store, name)]

    def note(commit: Commit) -> None:
        notified.update(name for event in commit.events for name in concerned_nodes(hosts.store, event))

    data = hosts.store.all(HostPath)[0].state
    assert (data.kind, data.inode) == (PathKind.CONTENT, ord("b"))
    hosts.put("b", replace(EMPTY, inode=5))
    hosts.run()
    assert ordered() == [(False, data), (True, data)]
    hosts.adopt("b")
    assert [state and state.inode for _, state in ordered()] == [5, 5]
    notified: set[str] = set()
    hosts.store.watch(note)
    hosts.put("b", replace(FULL, inode=5))
    hosts.run()
    assert notified >= set("abc")


@pytest.mark.parametrize("is_deployed", [True, False])
def test_restored_cluster_waits_for_the_home(hosts: Hosts, db: Service, is_deployed: bool) -> None:
    if not is_deployed:
        hosts.remove_service(db.id)
        hosts.run()
    backup = b"".join(write_copy(hosts.store, "a long passphrase"))
    hosts.store, hosts.follower = (read_copy(BytesIO(backup), "a long passphrase") for _ in range(2))
    hosts.write(lambda tx: with_first_node(tx, make_node("first"), hosts.now))
    hosts.lead()
    hosts.add("first")
    hosts.add("a2", hostname="a")
    hosts.disks["a2"] = hosts.disks["a"]
    db = hosts.deploy(mounting(DATA, options="project,create,node=first"))
    assert (hosts.places(db), hosts.disks["first"]) == ("", {})
    assert f"{DATA} is on b, which was removed: let it join again" in hosts.explain(db)
    hosts.add("b2", hostname="b")
    hosts.disks["b2"] = hosts.disks["b"]
    hosts.run()
    assert hosts.places(db) == "b2"


def test_folder_that_is_deleted_between_deployments_is_created_again(hosts: Hosts, db: Service) -> None:
    hosts.remove_service(db.id)
    for disk in hosts.disks.values():
        disk.clear()
    assert hosts.places(hosts.deploy(mounting(DATA))) == "b"


def test_adopt_and_forget_refuse_a_path_in_use(hosts: Hosts, db: Service) -> None:
    with pytest.raises(FailedPrecondition, match=f"db uses {DATA} on b"):
        hosts.adopt("a")
    with pytest.raises(FailedPrecondition, match=f"service db uses {DATA}"):
        hosts.write(lambda tx: commands.forget(tx, DATA))
    hosts.remove_service(db.id)
    hosts.write(lambda tx: commands.forget(tx, DATA))
    assert hosts.store.all(HostPath) == []


def test_adopt_creates_no_folder_unless_asked(hosts: Hosts) -> None:
    hosts.adopt("a")
    assert (hosts.places(hosts.deploy(mounting(DATA))), hosts.having()) == ("", "")


@pytest.mark.parametrize("server", [NFS, replace(NFS, is_network=False)])
def test_tasks_spread_and_move_on_a_network_filesystem(hosts: Hosts, server: PathState) -> None:
    hosts.put("b", server)
    hosts.put("c", NFS)
    hosts.put("a", EMPTY)  # not mounted
    service = hosts.deploy(mounting(DATA, replicas=2))
    assert hosts.places(service) == "bc"
    hosts.power_off("b")
    assert hosts.places(service) == "cc"


def test_label_declares_a_folder_as_shared(hosts: Hosts, db: Service) -> None:
    hosts.put("a", FULL)
    hosts.deploy(replace(db.spec, labels={**db.spec.labels, SHARED: f"/in{DATA}"}))
    hosts.drain("b")
    assert hosts.places(db) == "a"


@pytest.mark.parametrize(
    ("state", "options", "replicas"), [(FULL, "create", 1), (FILE, PROJECT, 1), (FULL, PROJECT, 3), (EMPTY, "", 3)]
)
def test_copies_on_all_nodes_keep_failing_over(hosts: Hosts, state: PathState, options: str, replicas: int) -> None:
    hosts.put("abc", state)
    service = hosts.deploy(mounting(DATA, options=options, replicas=replicas))
    assert len(set(hosts.places(service))) == replicas
    hosts.power_off(first := hosts.places(service)[0])
    assert len(hosts.places(service).replace(first, "")) == replicas


def test_new_label_restarts_nothing_and_keeps_the_running_node(hosts: Hosts) -> None:
    hosts.put("abc", FULL)
    service = hosts.deploy(mounting(DATA, options=None))
    (task,) = hosts.live(service.id)
    assert hosts.store.all(HostPath) == []
    hosts.deploy(mounting(DATA, options=f"project,create,node={'b' if task.node_id != 'b' else 'c'}"))
    assert hosts.live(service.id) == [task]
    hosts.restart(service)
    assert hosts.places(service) == task.node_id


@pytest.mark.parametrize("mode", [ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB])
def test_global_service_runs_on_the_nodes_that_have_the_path(hosts: Hosts, mode: ServiceMode) -> None:
    service = hosts.deploy(mounting(DATA, options="", mode=mode))
    assert f"no node has {DATA}" in hosts.explain(service)
    hosts.put("a", FULL)
    hosts.run()
    hosts.put("c", EMPTY)
    hosts.run()
    assert sorted(task.node_id for task in hosts.tasks(service.id)) == ["a", "c"]


def test_update_of_a_global_service_skips_nodes_without_the_new_path(hosts: Hosts) -> None:
    service = hosts.deploy(mounting(mode=ServiceMode.GLOBAL))
    hosts.put("bc", FULL)
    hosts.deploy(mounting(DATA, read_only=True, mode=ServiceMode.GLOBAL))
    assert [(task.node_id, bool(task.spec.container.mounts)) for task in hosts.live(service.id)] in (
        [("b", True), ("c", True)],
        [("c", True), ("b", True)],
    )


def test_paths_that_every_node_has_are_not_checked(hosts: Hosts) -> None:
    hosts.deploy(mounting("/var/run/docker.sock", "/etc/localtime", "/proc", "/", replicas=3))
    assert hosts.store.all(HostPath) == []


@pytest.mark.parametrize("labels", [{PREFIX + DATA: "craete"}, {SHARED: "true"}, {SHARED: DATA}])
def test_wrong_label_is_refused(labels: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument, match="invalid label"):
        validate_service_spec(replace(mounting(DATA), labels=labels))


def test_too_many_paths_are_refused(hosts: Hosts) -> None:
    with pytest.raises(ResourceExhausted, match=f"at most {MAX_PATHS} different paths"):
        hosts.create(mounting(*(f"/srv/{number}" for number in range(MAX_PATHS + 1))))
