"""The leader removes a stack after its ttl, and nothing else."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    Config,
    ConfigSpec,
    Environment,
    LocalVolume,
    Mount,
    NodeState,
    Release,
    Secret,
    SecretSpec,
    ServiceSpec,
    Volume,
    VolumeJobKind,
    VolumeOptions,
)
from core.settings.labels import STACK
from manager.diagnosis.releases import of_expiries
from manager.rules.releases import expiry_of
from manager.server.recovery import with_first_node
from manager.transactions import environments, services
from manager.transactions.superseding import set_expiry
from tests.support.memory.releases import release_of, request_for, submit
from tests.support.memory.stage import make_node
from tests.support.memory.volume_cluster import VolumeCluster, using

HOUR = 3600
TTL = HOUR * SECOND
LABELS = {STACK: "shop"}


def own(name: str, stack: str = "shop") -> Mount:
    return Mount(source=name, target=f"/{len(name)}", volume=VolumeOptions(labels={STACK: stack}))


def external(name: str) -> Mount:
    return Mount(source=name, target=f"/external{len(name)}")


def database(*mounts: Mount, name: str = "shop_db", stack: str = "shop", replicas: int = 1) -> ServiceSpec:
    return replace(using(*mounts or [own("shop_data")], name=name, replicas=replicas), labels={STACK: stack})


class Preview(VolumeCluster):
    def release(self, *specs: ServiceSpec, **fields) -> None:
        submit(self, request_for(*specs or [database()], **fields))
        self.wait(1)
        self.follow()
        self.wait(30)

    def names(self, kind: type) -> set[str]:
        return {item.spec.name for item in self.store.all(kind)}

    def service_names(self) -> set[str]:
        return {service.spec.name for service in self.store.services()}

    def deletions(self) -> set[str]:
        """Let the tasks end, and return the names of the volumes that nodes must delete."""
        self.follow()
        self.wait(11)
        return {job.name for _, job in self.jobs(VolumeJobKind.REMOVE)}


@pytest.fixture
def cluster() -> Preview:
    return Preview()


def test_stack_is_removed_after_its_ttl_and_its_volumes_after_their_tasks(cluster: Preview):
    files = {"secrets": (SecretSpec("shop_key", LABELS, b"1"),), "configs": (ConfigSpec("shop_ini", LABELS, b"1"),)}
    cluster.release(ttl=TTL, **files)
    cluster.release(ttl=TTL, secrets=(SecretSpec("shop_key", LABELS, b"2"),))
    cluster.wait(HOUR - 40)
    assert cluster.service_names() == {"shop_db"}
    cluster.wait(60)
    assert [*cluster.service_names(), *cluster.names(Secret), *cluster.names(Config), *cluster.jobs()] == []
    cluster.change_leader()
    cluster.wait(61)
    assert cluster.deletions() == {"shop_data"}
    home = cluster.volume("shop_data").node_id
    cluster.respond(VolumeJobKind.REMOVE)
    cluster.report_volumes(home, volumes=())
    cluster.wait(80)
    assert [*cluster.names(Volume), *cluster.store.all(Release)] == []


def test_each_deployment_and_rollback_starts_the_time_again(cluster: Preview):
    cluster.release(ttl=TTL)
    ended_at = release_of(cluster, 1).meta.updated_at
    for specs, fields in (([], {"ttl": TTL}), ([database(replicas=0)], {"ttl": TTL}), ([], {"is_rollback": True})):
        cluster.wait(HOUR - 100)
        cluster.change_leader()
        cluster.release(*specs, **fields)
    assert release_of(cluster, 1).ended_at == ended_at
    cluster.wait(HOUR - 100)
    assert cluster.service_names() == {"shop_db"}
    cluster.wait(100)
    assert not cluster.service_names()


def test_new_leader_leaves_a_minute_for_a_deployment(cluster: Preview):
    cluster.release(ttl=TTL)
    cluster.now += 2 * TTL
    cluster.change_leader()
    cluster.wait(59)
    assert cluster.service_names() == {"shop_db"}
    cluster.wait(2)
    assert not cluster.service_names()


def test_restore_pauses_the_time_until_the_next_deployment(cluster: Preview):
    cluster.release(ttl=TTL)
    tx = cluster.store.copy()()
    with_first_node(tx, make_node("new"), cluster.now)
    (finding,) = of_expiries(tx, cluster.now + 5 * TTL)
    assert "paused since the cluster's restore" in finding.message

    cluster.write(lambda own: set_expiry(own, "shop", expiry_of(tx, "shop")))
    cluster.wait(3 * HOUR)
    assert cluster.service_names() == {"shop_db"}
    cluster.release(ttl=TTL)
    cluster.wait(HOUR)
    assert not cluster.service_names()


def test_later_deployment_must_repeat_or_end_the_ttl(cluster: Preview):
    cluster.release(ttl=TTL)
    with pytest.raises(FailedPrecondition, match="with --ttl 1h0m0s again, or with --ttl 0"):
        cluster.release()
    cluster.release(ttl=0)
    cluster.release()
    cluster.wait(2 * HOUR)
    assert cluster.service_names() == {"shop_db"}


@pytest.mark.parametrize("ttl", [59 * SECOND, 8761 * TTL])
def test_ttl_has_limits(cluster: Preview, ttl: int):
    with pytest.raises(InvalidArgument, match="use 1m to 8760h"):
        cluster.release(ttl=ttl)


def test_existing_stack_or_its_remaining_volumes_get_no_ttl(cluster: Preview):
    cluster.release()
    with pytest.raises(FailedPrecondition, match="stack rm --volumes shop"):
        cluster.release(ttl=TTL)
    cluster.remove_service(cluster.named("shop_db").id)
    with pytest.raises(FailedPrecondition, match="stack rm --volumes shop"):
        cluster.release(database(own("shop_other")), ttl=TTL)


def test_volume_that_was_there_before_must_be_external(cluster: Preview):
    cluster.report_volumes("a", volumes=(LocalVolume("shop_data"),))
    with pytest.raises(FailedPrecondition, match="volume shop_data exists already"):
        cluster.release(ttl=TTL)
    cluster.release(database(external("shop_data")), ttl=TTL)
    with pytest.raises(FailedPrecondition, match="volume shop_data exists already"):
        cluster.release(ttl=TTL)


def test_only_objects_with_the_prefix_and_the_label_that_no_one_else_uses_are_removed(cluster: Preview):
    mounts = own("shop_a"), own("shop.ab"), own("shop_used"), own("shopping_a"), external("shop_external")
    secrets = SecretSpec("shared", LABELS, b"1"), SecretSpec("shop_eu_key", {STACK: "shop_eu"}, b"1")
    cluster.release(database(*mounts, own("shop_kept_later")), ttl=TTL, secrets=secrets)
    cluster.release(database(*mounts, external("shop_kept_later")), ttl=TTL)
    cluster.deploy(database(own("shop_eu_data", "shop_eu"), name="shop_eu_db", stack="shop_eu"))
    cluster.deploy(database(external("shop_used"), name="labelled"))
    cluster.wait(HOUR)
    assert cluster.deletions() == {"shop_a", "shop.ab"}
    assert (cluster.service_names(), cluster.names(Secret)) == ({"shop_eu_db", "labelled"}, {"shared", "shop_eu_key"})


def test_volumes_of_slots_and_volumes_without_a_home_are_deleted(cluster: Preview):
    slots = database(own("shop_{{.Task.Slot}}"), replicas=2)
    cluster.release(slots, database(own("shop_cache"), name="shop_web", replicas=2), ttl=TTL)
    for node in "ab":
        cluster.report_volumes(node, volumes=(*cluster.node(node).volumes.volumes, LocalVolume("shop_cache")))
    cluster.wait(HOUR)
    assert cluster.deletions() == {"shop_1", "shop_2", "shop_cache"}


def test_volume_waits_for_its_node_and_a_failed_deletion_is_repeated(cluster: Preview):
    cluster.release(ttl=TTL)
    home = cluster.volume("shop_data").node_id
    cluster.wait(HOUR)
    cluster.set_state(home, NodeState.DOWN)
    cluster.wait(600)
    assert not cluster.deletions()
    cluster.set_state(home, NodeState.READY)
    assert cluster.deletions() == {"shop_data"}
    cluster.respond(VolumeJobKind.REMOVE, is_done=True, error="it is in use")
    assert not cluster.deletions()
    cluster.wait(HOUR)
    assert cluster.deletions() == {"shop_data"}


@pytest.mark.parametrize("is_replaced", [False, True])
def test_volumes_of_a_removed_stack_expire_unless_another_client_creates_it_again(cluster: Preview, is_replaced: bool):
    cluster.release(ttl=TTL)
    cluster.remove_service(cluster.named("shop_db").id)
    cluster.follow()
    cluster.wait(600)
    if is_replaced:
        cluster.write(lambda tx: services.create_service(tx, cluster.new_id(), database(), cluster.now))
    cluster.wait(HOUR)
    expected = (set(), {"shop_db"}) if is_replaced else ({"shop_data"}, set())
    assert (cluster.deletions(), cluster.service_names()) == expected


def test_stored_variables_expire_with_their_stack(cluster: Preview):
    for stack in ("shop", "blog"):
        cluster.write(lambda tx, stack=stack: environments.change(tx, stack, stack, {"A": "1"}, (), overwrites=True))
    cluster.release(ttl=TTL)
    cluster.wait(HOUR + 60)
    assert [item.stack for item in cluster.store.all(Environment)] == ["blog"]
