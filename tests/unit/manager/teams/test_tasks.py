"""What a team's settings do to its tasks."""

from dataclasses import replace

from core.codec import load, unpack_tasks
from core.model import (
    FailureAction,
    Mount,
    NetworkReference,
    NetworkSpec,
    NetworkUpdate,
    ResourceRequirements,
    Resources,
    RunOptions,
    ServiceMode,
    TaskLimits,
    TaskState,
    UpdateConfig,
    UpdateState,
    Volume,
    VolumeOptions,
    VolumeSpec,
)
from core.settings.releases import Cause, State
from core.settings.volumes import GROUP, RSYNC
from manager.dispatcher.assignments import NodeAssignments
from manager.networks import ambiguous_names
from manager.networks.network_entries import entries_of, peers_of
from manager.networks.network_state import NetworkTable
from manager.rules.teams import shared_networks
from manager.storage.volumes.transfers import why_unsuitable
from manager.transactions.networks import create_network
from tests.support.memory.releases import server
from tests.support.memory.shop import Shop
from tests.support.memory.shop_team import set_team, team, web
from tests.support.memory.small_cluster import SmallCluster

ON_BRIDGE = ("network:bridge", "global")


def test_tasks_follow_the_constraints_of_their_team() -> None:
    cluster = SmallCluster(nodes=3)
    set_team(cluster, team(allow=ON_BRIDGE, constraints=("node.id!=node-0",)))
    modes = {"shop_web": {"replicas": 6}, "shop_all": {"mode": ServiceMode.GLOBAL}, "other": {"replicas": 6}}
    ids = [cluster.create(web(name, networks=(), **fields)).id for name, fields in modes.items()]
    job = cluster.create(web("shop_job", networks=(), mode=ServiceMode.GLOBAL_JOB))

    def nodes() -> list[set[str]]:
        for _ in range(3):
            cluster.run_agents()
            cluster.wait(10)
        return [{task.node_id[-1] for task in cluster.running(key)} for key in ids]

    assert nodes() == [{"1", "2"}, {"1", "2"}, {"0", "1", "2"}]
    assert {task.node_id for task in cluster.tasks(job.id)} == {"node-1", "node-2"}
    set_team(cluster, team(allow=ON_BRIDGE, constraints=("node.id==node-0",)))
    assert nodes() == [{"0"}, {"0"}, {"0", "1", "2"}]
    assert len(cluster.running(ids[0])) == 6


def test_node_gets_default_limits_and_no_net_raw_while_the_store_keeps_the_spec() -> None:
    cluster = SmallCluster(nodes=1)
    set_team(cluster, team(allow=ON_BRIDGE, limits=TaskLimits(10**9, 64 << 20, 100, 1 << 20)))
    own = ResourceRequirements(Resources(pids=7), Resources(memory_bytes=128 << 20))
    specs = [web(networks=()), web("shop_own", networks=(), resources=own), web("other", networks=())]
    stored = [cluster.create(spec) for spec in specs]
    (message,) = NodeAssignments("node-0").next(cluster.store, lambda _: True, lambda _: True)
    sent = {task.service_name: task for task in unpack_tasks(message.tasks)}
    assert sent["shop_web"].spec.resources.limits == Resources(10**9, 64 << 20, pids=100)
    assert sent["shop_own"].spec.resources.limits == Resources(10**9, 128 << 20, pids=7)
    assert (sent["shop_web"].spec.container.cap_drop, sent["shop_web"].log_limit) == (("CAP_NET_RAW",), 1 << 20)
    assert sent["shop_web"].spec.container.labels == {
        "io.pyswarm.unnamed-volumes": "",
        "io.pyswarm.subpath-volumes": "",
        "io.pyswarm.team": "shop",
    }
    assert (sent["other"].spec, sent["other"].log_limit) == (specs[2].task, 0)
    assert [cluster.tasks(service.id)[0].spec for service in stored] == [spec.task for spec in specs]


def test_aliases_and_hostnames_are_not_public_in_a_shared_network() -> None:
    cluster = SmallCluster(nodes=1)
    node = cluster.node("node-0")
    cluster.change_node("node-0", description=replace(node.description, network_features=("overlay",)))
    for name in ("proxy", "shop_net", "shop_open"):
        cluster.write(lambda tx, name=name: create_network(tx, name, NetworkSpec(name)))
    set_team(cluster, team(allow=("network:proxy",)))
    set_team(cluster, team("blog", allow=("network:proxy", "network:shop_open")))
    networks = tuple(NetworkReference(name, ("db",)) for name in ("proxy", "shop_net", "shop_open"))
    service = cluster.create(web("shop_db", networks=networks, hostname="blog_db"))
    cluster.create(web("blog_db", networks=networks[:1]))
    cluster.create(web("admins", networks=networks[:2]))
    shared = shared_networks(cluster.store, "shop_db", ["proxy", "shop_net", "shop_open"])
    assert shared == {"proxy", "shop_open"}
    entries, peers = (
        entries_of(service, set(), shared),
        peers_of(cluster.tasks(service.id)[0], node, set(), True, shared),
    )
    assert (entries["proxy"].names, entries["proxy"].private_names, entries["proxy"].stack) == (
        ("shop_db",),
        ("db",),
        "shop",
    )
    assert (entries["shop_net"].names, entries["shop_net"].private_names) == (("shop_db", "db"), ())
    assert ("blog_db" in peers["proxy"].names, "blog_db" in peers["shop_net"].names) == (False, True)
    assert ambiguous_names.of_service(cluster.store, service) == []


def test_nodes_learn_at_once_that_a_network_has_become_shared() -> None:
    cluster = SmallCluster(nodes=1)
    cluster.write(lambda tx: create_network(tx, "net", NetworkSpec("shop_net")))
    set_team(cluster, team())
    cluster.create(web(networks=(NetworkReference("net", ("db",)),)))
    table, version = NetworkTable(cluster.store, cluster.store.index), cluster.store.index
    cluster.store.watch(lambda commit: table.observe(cluster.store, commit.events, commit.index))
    set_team(cluster, team("blog", allow=("network:shop_net",)))
    changes = load(NetworkUpdate, b"".join(table.changes_since("net", version, None, "node-0"))).changes
    assert [entry.private_names for change in changes for entry in change.services] == [("db",)]


def test_volumes_go_only_to_the_nodes_of_their_team() -> None:
    cluster = SmallCluster(nodes=2)
    set_team(cluster, team(constraints=("node.id==node-1",)))
    nodes = [
        replace(node, description=replace(node.description, volume_features=(RSYNC,))) for node in cluster.store.nodes()
    ]
    reasons = [why_unsuitable(cluster.store, [Volume(spec=VolumeSpec("shop_data"))], node, RSYNC) for node in nodes]
    assert reasons == ["it is outside the team's constraints", ""]


def test_volume_group_counts_within_the_team() -> None:
    cluster, labels = SmallCluster(nodes=3), {GROUP: "db"}
    set_team(cluster, team(allow=ON_BRIDGE))
    for name, node_id in (("admins", "node-1"), ("shop_first", "node-2")):
        volume = Volume(name, spec=VolumeSpec(name, labels), node_id=node_id, has_data=True)
        cluster.write(lambda tx, volume=volume: tx.create(volume))
    mount = Mount(source="shop_data", target="/data", volume=VolumeOptions(labels=labels))
    service = cluster.create(web(networks=(), mounts=(mount,)))
    assert [task.node_id for task in cluster.live(service.id)] == ["node-2"]


def test_failed_update_does_not_return_to_a_spec_from_before_the_team() -> None:
    cluster = SmallCluster(nodes=1)
    update = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    service = cluster.create(web(networks=(), update=update, run_options=RunOptions(privileged=True)))
    cluster.run_agents()
    cluster.update(service.id, web(networks=(), update=update))
    cluster.run_agents()
    set_team(cluster, team(allow=ON_BRIDGE))
    cluster.report(cluster.live(service.id)[0].id, TaskState.FAILED, 1)
    service = cluster.service(service.id)
    assert (service.update_status.state, service.spec.task.container.run_options) == (UpdateState.PAUSED, None)
    assert "not rolled back, because the policy of team shop refuses" in service.update_status.message


def test_failed_release_does_not_revert_to_a_spec_that_breaks_the_policy() -> None:
    shop = Shop()
    set_team(shop, team(allow=(*ON_BRIDGE, "label:traefik.*")))
    shop.deploy(server("shop_web", "web:1", labels={"traefik.enable": "true"}))
    set_team(shop, team(allow=ON_BRIDGE))
    release = shop.deploy(server("shop_web", "fails:1"))
    assert (release.state, release.revert_cause.code) == (State.FAILED, Cause.REFUSED)
    assert shop.images() == {"shop_web": "fails:1"}
