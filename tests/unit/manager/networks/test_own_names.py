"""Which services' tasks find themselves under the service's name."""

import pytest

from core.model import EndpointMode, EndpointSpec, NetworkReference, Service, ServiceSpec, TaskSpec
from core.settings import ready
from manager.networks.network_entries import entries_of

SAFE = {ready.START_PERIOD: "5m"}


@pytest.mark.parametrize(("labels", "replicas", "expected"), [(SAFE, 1, True), (SAFE, 2, False), ({}, 1, False)])
def test_only_a_single_replica_with_safe_defaults_finds_itself(labels: dict[str, str], replicas: int, expected: bool):
    task = TaskSpec(networks=(NetworkReference("back"),))
    spec = ServiceSpec("db", labels, task, replicas=replicas, endpoint=EndpointSpec(mode=EndpointMode.DNSRR))
    assert entries_of(Service("db", spec=spec), set())["back"].resolves_to_self == expected
