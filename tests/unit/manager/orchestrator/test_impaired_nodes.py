"""Clients and new tasks avoid an impaired node where others can serve, and findings name it."""

from dataclasses import replace

import pytest

from core.model import (
    ManagerStatus,
    Network,
    NetworkReference,
    NetworkSpec,
    Placement,
    Service,
    ServiceMode,
    TaskState,
    UpdateState,
)
from core.model.status import NodeReport, ReportCode
from manager.diagnosis import Code, Severity, of_service
from manager.diagnosis.cluster import of_managers, of_objects
from manager.notifications.causes import problems_in
from manager.rules.clients import is_reachable
from manager.rules.tasks import is_live
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

DISK, ENGINE, PACKETS = ReportCode.HUNG_DISK, ReportCode.HUNG_ENGINE, ReportCode.LARGE_PACKETS
ON_A = Placement(("node.id==a",))


@pytest.fixture
def cluster() -> VolumeCluster:
    return VolumeCluster()


def report(cluster: VolumeCluster, node_ids: str, *codes: str, peers: tuple[str, ...] = (), **fields) -> None:
    for node_id in node_ids:
        reports = tuple(NodeReport(code, f"{code} at {node_id}", peers) for code in codes)
        cluster.change_node(node_id, description=replace(cluster.node(node_id).description, reports=reports, **fields))


def serving(cluster: VolumeCluster, service: Service) -> str:
    return "".join(sorted({task.node_id for task in cluster.tasks(service.id) if is_reachable(cluster.store, task)}))


@pytest.mark.parametrize("code", [DISK, ENGINE, PACKETS])
def test_clients_and_new_tasks_avoid_the_node_until_it_recovers(cluster, code):
    web = cluster.deploy(spec(3))
    report(cluster, "a", code)
    assert serving(cluster, web) == "bc"
    (note,) = (item for item in of_service(cluster.store, web, cluster.now) if item.code is Code.IMPAIRED)
    assert (note.severity, "other replicas get its clients" in note.message) == (Severity.NOTE, True)
    cluster.change_leader()
    new = cluster.deploy(spec(6, name="new"))
    assert {task.node_id for task in cluster.tasks(new.id)} == {"b", "c"}
    assert serving(cluster, web) == "bc"
    report(cluster, "a")
    assert (serving(cluster, web), len(cluster.tasks(web.id))) == ("abc", 3)


@pytest.mark.parametrize("code", [DISK, PACKETS])
def test_no_node_is_avoided_if_all_are_impaired(cluster, code):
    cluster.deploy(spec(name="db", placement=ON_A))
    report(cluster, "abc", code)
    assert serving(cluster, cluster.deploy(spec(3))) == "abc"


def test_clients_return_if_the_other_nodes_go_down(cluster):
    web = cluster.deploy(spec(3))
    report(cluster, "a", DISK)
    cluster.miss_heartbeats("b")
    cluster.miss_heartbeats("c")
    assert serving(cluster, web) == "a"


def test_last_replica_and_replicas_with_their_own_data_keep_their_clients(cluster):
    shards = cluster.deploy(using(mount("data-{{.Task.Slot}}"), replicas=3))
    single = cluster.deploy(spec(placement=ON_A))
    report(cluster, "a", DISK)
    assert (serving(cluster, single), serving(cluster, shards)) == ("a", "abc")


def test_node_behind_a_bad_link_keeps_all_clients_while_it_has_a_last_server(cluster):
    web = cluster.deploy(spec(3))
    database = cluster.deploy(spec(name="db", placement=ON_A))
    report(cluster, "a", PACKETS)
    assert serving(cluster, web) == "abc"
    cluster.remove_service(database.id)
    assert serving(cluster, web) == "bc"


def test_bad_links_have_one_finding_and_the_partners_are_not_avoided(cluster):
    web = cluster.deploy(spec(3))
    report(cluster, "ac", PACKETS, peers=("b",))
    report(cluster, "b", PACKETS)
    (finding,) = of_objects(cluster.store, cluster.now)
    assert (finding.code, finding.message, serving(cluster, web)) == (Code.MTU, "large-packets at b", "ac")
    report(cluster, "ac", PACKETS)
    (finding,) = of_objects(cluster.store, cluster.now)
    assert ("between all nodes" in finding.message, "driver.mtu" in finding.remedy) == (True, True)
    assert not any(item.is_problem for item in of_service(cluster.store, web, cluster.now))


def test_new_tasks_avoid_a_node_that_reaches_nobody_and_its_own_clients_keep_its_tasks(cluster):
    web = cluster.deploy(spec(3))
    report(cluster, "bc", ReportCode.DATA_PATH, peers=("a",))
    report(cluster, "a", ReportCode.DATA_PATH)
    new = cluster.deploy(spec(6, name="new"))
    assert {task.node_id for task in cluster.tasks(new.id)} == {"b", "c"}
    assert serving(cluster, web) == "abc"


@pytest.mark.parametrize("code", [PACKETS, ReportCode.DATA_PATH])
def test_only_tasks_that_may_need_its_last_server_go_to_a_node_behind_a_bad_link(cluster, code):
    cluster.write(lambda tx: tx.create(Network("back", spec=NetworkSpec("back"))))
    for node_id in "abc":
        report(cluster, node_id, network_features=("overlay",))
    back = (NetworkReference("back"),)
    cluster.deploy(spec(name="db", placement=ON_A, networks=back))
    report(cluster, "a", code)
    web, other = cluster.deploy(spec(3, networks=back)), cluster.deploy(spec(3, name="other"))
    assert {task.node_id for task in cluster.tasks(web.id)} == {"a", "b", "c"}
    assert {task.node_id for task in cluster.tasks(other.id)} == {"b", "c"}


def test_heavy_loss_is_one_warning_and_impairs_no_node(cluster):
    report(cluster, "ac", ReportCode.PACKET_LOSS, peers=("b",))
    report(cluster, "b", ReportCode.PACKET_LOSS)
    (finding,) = of_objects(cluster.store, cluster.now)
    assert (finding.code, finding.severity, finding.message) == (Code.PACKET_LOSS, Severity.WARNING, "packet-loss at b")
    assert serving(cluster, cluster.deploy(spec(3))) == "abc"


def test_update_goes_on_after_its_stuck_task_has_moved(cluster):
    web = cluster.deploy(spec())
    cluster.update(web.id, spec(image="newer"))
    (stuck,) = cluster.live(web.id)
    report(cluster, stuck.node_id, DISK)
    for _ in range(6):
        cluster.wait(10)
        cluster.run_agents(without=[stuck.node_id])
    assert serving(cluster, web) not in ("", stuck.node_id)
    assert cluster.service(web.id).update_status.state is UpdateState.COMPLETED


@pytest.mark.parametrize(
    ("service", "state", "moves"),
    [
        (spec(2), TaskState.STARTING, True),
        (spec(), TaskState.PREPARING, True),
        (spec(), TaskState.STARTING, False),
        (spec(placement=ON_A), TaskState.PREPARING, False),
        (spec(mode=ServiceMode.REPLICATED_JOB), TaskState.PREPARING, False),
        (using(mount()), TaskState.PREPARING, False),
    ],
    ids=["replica", "single", "single-that-may-run", "no-other-node", "job", "volume"],
)
def test_stuck_task_moves_only_if_that_is_safe(cluster, service, state, moves):
    task = cluster.tasks(cluster.create(service).id)[0]
    cluster.report(task.id, state)
    report(cluster, task.node_id, ENGINE)
    assert cluster.task(task.id).status.state is (TaskState.REJECTED if moves else state)


@pytest.mark.parametrize(("codes", "remedy"), [((), "docker"), ((ENGINE,), ENGINE), ((ENGINE, DISK), DISK)])
def test_node_that_is_down_for_its_engine_is_not_described_as_a_silent_daemon(cluster, codes, remedy):
    report(cluster, "a", *codes, engine_error="timeout")
    cluster.reconnect("a")
    cluster.change_node("a", status=replace(cluster.node("a").status, relay_responds=True))
    (finding,) = of_objects(cluster.store, cluster.now)
    assert remedy in finding.remedy


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_slow_engine_stops_no_task_until_another_node_accepts_tasks(cluster, mode):
    for node_id in "bc":
        cluster.miss_heartbeats(node_id)
    web = cluster.deploy(spec(1 if mode is ServiceMode.REPLICATED else None, mode=mode))
    (task,) = (task for task in cluster.tasks(web.id) if task.node_id == "a")
    report(cluster, "a", engine_error="timeout")
    cluster.reconnect("a")
    cluster.wait(600)
    assert serving(cluster, web) == "a"
    cluster.reconnect("b")
    cluster.wait(10)
    assert not is_live(cluster.store.task(task.id))


def test_hung_disk_of_an_unreachable_manager_gets_a_further_message_and_another_remedy(cluster):
    def problem() -> tuple[int, str]:
        findings = of_managers([replace(cluster.node("a"), manager=ManagerStatus("a:2377"))])
        (found,) = problems_in(cluster.store, findings, cluster.now).by_key.values()
        return found.stage, found.findings[0].remedy.split(",")[0]

    assert problem() == (0, "open its TCP port 2377 for the other nodes or restart it")
    report(cluster, "a", DISK)
    assert problem() == (1, "repair its disk")
