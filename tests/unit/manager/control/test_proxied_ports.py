"""The service label for the PROXY protocol: its values, and when it is refused."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument
from core.model import Protocol
from core.settings.proxy_protocol import LABEL, proxy_versions
from tests.support.memory.control_world import ControlWorld, host, ingress


@pytest.fixture
async def world() -> ControlWorld:
    made = ControlWorld()
    await made.create_cluster()
    return made


@pytest.mark.parametrize(
    ("value", "versions"),
    [("8080", {8080: 2}), ("8080,8443:v1", {8080: 2, 8443: 1}), ("8080:v2, 25:v1", {8080: 2, 25: 1})],
)
def test_label_lists_ports_with_versions(value: str, versions: dict[int, int]) -> None:
    assert proxy_versions({LABEL: value}) == versions
    assert proxy_versions({}) == {}


@pytest.mark.parametrize(
    ("value", "error"),
    [
        ("", "'' is not a published port"),
        ("http", "'http' is not a published port"),
        ("0", "'0' is not a published port"),
        ("65536", "'65536' is not a published port"),
        ("8080,", "'' is not a published port"),
        ("²", "is not a published port"),
        ("8080:v3", "unknown version 'v3' for port 8080: use v1 or v2"),
        ("8080:", "unknown version '' for port 8080"),
        ("8080,8080:v1", "port 8080 is listed twice"),
        ("9090", "does not publish TCP port 9090 in mode ingress"),
        ("7070", "does not publish TCP port 7070 in mode ingress"),
        ("53", "does not publish TCP port 53 in mode ingress"),
    ],
)
async def test_invalid_label_is_refused(world: ControlWorld, value: str, error: str) -> None:
    ports = [ingress(8080), host(7070), replace(host(53), protocol=Protocol.UDP)]
    with pytest.raises(InvalidArgument, match=error):
        await world.create(labels={LABEL: value}, ports=ports)
    service = await world.create(ports=ports)
    with pytest.raises(InvalidArgument, match=error):
        await world.change_service(service, labels={LABEL: value})
    assert (await world.change_service(service, labels={LABEL: "8080"})).spec.labels == {LABEL: "8080"}


async def test_port_in_the_label_must_stay_published(world: ControlWorld) -> None:
    service = await world.create(labels={LABEL: "8080"}, ports=[ingress(8080)])
    with pytest.raises(InvalidArgument, match="publish the port, or remove it from the label"):
        await world.change_service(service, endpoint=None)
    await world.change_service(service, endpoint=None, labels={})


async def test_label_can_name_a_port_that_the_cluster_has_chosen(world: ControlWorld) -> None:
    service = await world.create(ports=[ingress(0)])
    allocated = replace(service, endpoint=replace(service.endpoint, ports=(ingress(30_000),)))
    await world.change(lambda tx: tx.update(allocated))
    await world.change_service(service, labels={LABEL: "30000"})
