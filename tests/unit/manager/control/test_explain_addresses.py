"""A program that listens on only one of its task's addresses, such as that of $HOSTNAME."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import NetworkAddress, NetworkReference, PortConfig, PublishMode, Task, TaskSpec, TaskState, TaskStatus
from core.settings.ready import of_sockets
from manager.diagnosis import Code, Finding, Severity
from manager.diagnosis.containers import with_facts
from manager.diagnosis.tasks import assigned, of_closed_port
from manager.state.store import Store
from proto.streams_pb2 import ContainerFacts, ListeningSocket

OWN, INGRESS = NetworkAddress("own", "10.0.0.9/24"), NetworkAddress("ingress", "10.254.0.5/16")
PORT = PortConfig(target_port=3000, published_port=8301)
TASK = Task(spec=TaskSpec(networks=(NetworkReference("own"),)), addresses=(OWN, INGRESS), ports=(PORT,))


def closed(task: Task, *addresses: str, is_route: bool = False) -> list[Finding]:
    sockets = [ListeningSocket(address=address, port=3000) for address in addresses]
    facts = ContainerFacts(has_sockets=True, sockets=sockets, run_time=60 * SECOND)
    finding = Finding(Code.ROUTE if is_route else Code.RUNNING, Severity.NOTE, "", task=task, port=3000 * is_route)
    return [item for item in with_facts(finding, facts) if item.code is Code.NOT_LISTENING]


@pytest.mark.parametrize("is_route", [False, True])
@pytest.mark.parametrize("addresses", [("10.0.0.9",), ("::ffff:10.0.0.9",), ("127.0.0.1", "10.0.0.9")])
def test_address_in_another_network_is_named_with_the_remedy(addresses, is_route):
    (finding,) = closed(TASK, *addresses, is_route=is_route)
    assert "listens only at 10.0.0.9, not at its address in the ingress network" in finding.message
    assert "HOSTNAME=0.0.0.0" in finding.remedy
    assert finding.severity is (Severity.ERROR if is_route else Severity.WARNING)


@pytest.mark.parametrize("addresses", [("10.0.0.9", "10.254.0.5"), ("0.0.0.0",), ("::",)])
def test_socket_at_the_address_of_the_clients_is_open(addresses):
    assert not closed(TASK, *addresses)


def test_clients_that_do_not_use_the_ingress_network_reach_the_other_address():
    assert not closed(replace(TASK, ports=(replace(PORT, publish_mode=PublishMode.HOST),)), "10.0.0.9")
    assert not closed(replace(TASK, addresses=(OWN,)), "10.0.0.9")


@pytest.mark.parametrize("ports", [(PORT,), ()], ids=["published", "routed"])
@pytest.mark.parametrize("addresses", [("10.254.0.5",), ("::ffff:10.254.0.5",), ("127.0.0.1", "10.254.0.5")])
def test_socket_that_other_services_cannot_reach_is_named_with_the_remedy(addresses, ports):
    (finding,) = closed(replace(TASK, ports=ports), *addresses)
    assert "port 3000 only at 10.254.0.5" in finding.message
    assert "HOSTNAME=0.0.0.0" in finding.remedy
    assert (finding.severity, finding.is_undecided) == (Severity.WARNING, False)


def test_task_that_is_only_in_the_ingress_network_has_no_other_clients():
    assert not closed(replace(TASK, spec=TaskSpec(), addresses=(INGRESS,)), "10.254.0.5")


@pytest.mark.parametrize(("port", "is_named"), [(3000, True), (3001, False)])
def test_failure_of_a_release_names_the_remedy_only_for_a_wrong_address(port, is_named):
    readiness = of_sockets(TASK, [("10.0.0.9", port)], [3000], through_ingress=[3000])
    finding = of_closed_port(replace(TASK, status=TaskStatus(readiness=readiness)), "")
    assert ("HOSTNAME=0.0.0.0" in finding.remedy) is is_named


def test_newest_version_is_inspected_during_a_switch():
    old = replace(TASK, id="old", status=TaskStatus(state=TaskState.RUNNING))
    new = replace(old, id="new", spec_version=2, meta=replace(old.meta, updated_at=SECOND))
    (finding,) = assigned(Store(), [old, new], 2 * SECOND)
    assert finding.task == new
