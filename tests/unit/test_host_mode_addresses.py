"""Ports in host mode with a host address: in the scheduler, and in the status of a task."""

from dataclasses import replace

import pytest

from core.model import PortConfig, PublishMode
from tests.support.data.tasks import make_task
from tests.support.memory.scheduling import Scheduling, waiting_task
from worker.executor.docker.config import published_ports


def port(address: str, published: int = 0) -> PortConfig:
    return PortConfig(target_port=80, published_port=published, publish_mode=PublishMode.HOST, host_ip=address)


@pytest.mark.parametrize(("other", "fits"), [("127.0.0.2", True), ("::", True), ("127.0.0.1", False), ("", False)])
def test_tasks_share_a_port_of_a_node_only_on_different_addresses(other: str, fits: bool) -> None:
    stage = Scheduling()
    stage.put_nodes(1)
    for name, address in (("first", "127.0.0.1"), ("second", other)):
        stage.put(replace(waiting_task(name, name), ports=(port(address, 80),)))
        stage.run()
    assert stage.node_of("first")
    assert bool(stage.node_of("second")) == fits


def test_port_that_the_engine_has_chosen_is_reported_with_its_address() -> None:
    chosen = {"127.0.0.1": 32768, "::1": 32769}
    task = replace(make_task(), ports=tuple(map(port, chosen)))
    bindings = {"80/tcp": [{"HostIp": address, "HostPort": str(number)} for address, number in chosen.items()]}
    assert published_ports(task, bindings) == tuple(port(*item) for item in chosen.items())
