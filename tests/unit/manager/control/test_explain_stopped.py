"""The finding about a service that a migration from Swarm has stopped."""

import pytest

from manager.diagnosis.service import of_service
from manager.finding import Severity
from pyswarm.client.stopping import stopped
from pyswarm.daemon.wire.service import read_service_spec
from tests.support.data.migration_states import service
from tests.support.memory.small_cluster import SmallCluster


def findings(spec):
    cluster = SmallCluster()
    created = cluster.create(read_service_spec(spec))
    return of_service(cluster.store, created, 0)


@pytest.mark.parametrize(
    ("mode", "command"),
    [("Replicated", "scale"), ("ReplicatedJob", "scale"), ("Global", "update"), ("GlobalJob", "update")],
)
def test_stopped_service_gets_only_a_note_with_the_command_that_starts_it(mode, command):
    (finding,) = findings(stopped(service("web", Mode={mode: {}})["Spec"]))
    assert (finding.severity, finding.message) == (Severity.NOTE, "web is stopped by a migration from Docker Swarm")
    assert f"pyswarm service {command} " in finding.advice


def test_label_alone_gives_no_such_note():
    spec = stopped(service("web", Mode={"Global": {}})["Spec"])
    del spec["TaskTemplate"]["Placement"]
    assert not [finding for finding in findings(spec) if "migration" in finding.message]
