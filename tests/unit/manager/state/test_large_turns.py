"""The controllers' log entries stay below Raft's limit, which `SmallCluster` checks, if many large services change."""

from dataclasses import replace

import pytest

from core.model import ContainerSpec, ServiceMode, UpdateState
from manager.transactions import services
from tests.support.memory.small_cluster import SmallCluster, spec

SIZES = pytest.mark.parametrize(("number", "size"), [(30, 40_000), (6, 250_000)])


def large(name, size, image="web:1", **fields):
    return replace(spec(name=name, container=ContainerSpec(image=image, labels={"a": "x" * size})), **fields)


@SIZES
def test_updates_begin_and_end_together(number, size):
    cluster = SmallCluster(nodes=2)
    for name in range(number):
        cluster.create(large(f"web{name}", size))
    cluster.run_agents()
    for old in list(cluster.store.services()):
        arguments = (old.id, old.meta.version, large(old.spec.name, size, "web:2"), cluster.now)
        cluster.write(lambda tx, arguments=arguments: services.update_service(tx, *arguments))
    cluster.settle()
    cluster.run_agents()
    cluster.wait(60)
    assert [service.update_status.state for service in cluster.store.services()] == [UpdateState.COMPLETED] * number


@SIZES
def test_cron_jobs_are_due_together(number, size):
    cluster, labels = SmallCluster(nodes=2), {"pyswarm.cron": "* * * * *"}
    for name in range(number):
        cluster.create(large(f"job{name}", size, mode=ServiceMode.REPLICATED_JOB, replicas=None, labels=labels))
    assert not list(cluster.store.tasks())
    cluster.wait(61)
    assert len(list(cluster.store.tasks())) == number
