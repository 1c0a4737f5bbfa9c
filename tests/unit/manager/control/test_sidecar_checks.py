"""What the control API accepts for sidecars and their main services."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument
from core.model import (
    ContainerSpec,
    DependencyCondition,
    EndpointSpec,
    Placement,
    PortConfig,
    RunOptions,
    Service,
    ServiceDependency,
    ServiceMode,
    UpdateOrder,
    UpdateState,
)
from core.settings.labels import STACK
from core.settings.sidecars import FAMILY, SHARES, SIDECAR_OF, Sidecar
from manager.transactions import services
from tests.support.memory.groups import GroupCluster, sidecar
from tests.support.memory.small_cluster import spec

COMPLETED = ServiceDependency("web", DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY)


@pytest.mark.parametrize("name", ["web", "shop_web"])
def test_a_sidecar_in_a_stack_may_use_the_short_name(name):
    labels = {STACK: "shop", SIDECAR_OF: name, SHARES: "pid, network"}
    assert FAMILY.read(labels) == Sidecar("shop_web", ("network", "pid"))


@pytest.mark.parametrize(
    ("wanted", "error"),
    [
        (sidecar(shares="net"), "'net' cannot be shared"),
        (replace(spec(), labels={"pyswarm.sidecar_of": "db"}), "did you mean pyswarm.sidecar-of"),
        (replace(spec(), labels={SHARES: "pid"}), "name its main service"),
        (sidecar(of="proxy"), "name another service"),
        (replace(sidecar(), endpoint=EndpointSpec(ports=(PortConfig(target_port=80),))), "has published ports"),
        (sidecar(container=ContainerSpec(image="a", hostname="b")), "has a hostname"),
        (sidecar(shares="pid", container=ContainerSpec(image="a", run_options=RunOptions(pid="host"))), "pid=host"),
        (sidecar(placement=Placement(max_replicas=1)), "only the main service can have"),
        (replace(sidecar(), depends_on=(COMPLETED,)), "ends with it"),
    ],
)
def test_a_sidecar_that_cannot_work_is_refused(wanted, error):
    with pytest.raises(InvalidArgument, match=error):
        GroupCluster().create(wanted)


@pytest.mark.parametrize("main_first", [True, False])
@pytest.mark.parametrize(
    ("main", "error"),
    [
        (spec(None, mode=ServiceMode.GLOBAL), "their modes differ"),
        (sidecar("web", of="db"), "make both sidecars of db"),
        (replace(spec(), labels={STACK: "shop"}), "not in the same stack"),
        (replace(spec(), depends_on=(ServiceDependency("proxy"),)), "web depends on it"),
    ],
)
def test_services_that_cannot_be_a_group_are_refused_in_either_order(main, error, main_first):
    cluster = GroupCluster()
    cluster.create(main if main_first else sidecar())
    with pytest.raises(InvalidArgument, match=error):
        cluster.create(sidecar() if main_first else main)


def test_a_sidecar_cannot_be_rebalanced():
    cluster = GroupCluster()
    proxy = cluster.create(sidecar())
    with pytest.raises(InvalidArgument, match="rebalance its main service"):
        cluster.rebalance(proxy.id, 1, UpdateOrder.STOP_FIRST)


def test_a_stored_service_with_a_wrong_label_runs_as_before():
    cluster = GroupCluster(1)
    cluster.write(lambda tx: tx.create(Service("old", spec=sidecar(shares="all"))))
    cluster.run(2)
    assert [task.main for task in cluster.running("old")] == [None]


def test_the_update_of_a_sidecar_does_not_put_that_of_its_main_service_out_of_sequence():
    cluster = GroupCluster(1)
    cluster.create(sidecar())
    web = cluster.create(spec(2))
    cluster.set_image("proxy", "new")
    assert cluster.state("web") is UpdateState.UPDATING
    cluster.write(lambda tx: services.update_service(tx, web.id, web.meta.version, spec(2, image="new"), cluster.now))
    cluster.run(20)
    assert cluster.images("web") == cluster.images("proxy") == ["new"] * 2
