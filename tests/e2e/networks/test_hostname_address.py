"""A server that listens on $HOSTNAME gets one of the name's addresses, and so only some of its clients."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.shop import SERVE, Shop, script

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 1, native=("w1",)) as cluster:
        cluster.form()
        yield cluster


def server(node: str, subnet: str, port: int) -> dict:
    """Return a service that takes the address of its name in this subnet. The engine lists them in any order."""
    address = f"$(grep -F $HOSTNAME /etc/hosts | cut -f1 | grep -F {subnet})"
    placement = {"constraints": [f"node.hostname=={node}"]}
    return script(SERVE.replace("-p 80", f"-p {address}:80"), ports=[f"{port}:80"], deploy={"placement": placement})


def test_deployment_and_findings_name_the_cause_for_each_address_and_executor(cluster: Cluster, tmp_path: Path) -> None:
    shop = Shop(cluster, tmp_path)
    visited = {"docker": server("m1", "10.254.", 8091), "native": server("w1", "10.254.", 8092)}
    inner = {"inner_docker": server("m1", "10.0.0.", 8093), "inner_native": server("w1", "10.0.0.", 8094)}

    output = shop.deploy(visited, "--quiet")
    assert (output.count("so other services cannot connect to it"), output.count("HOSTNAME=0.0.0.0")) == (2, 2)

    output = shop.deploy(visited | inner, "--timeout=30s", "--rollback-on-failure=false", exit_code=1)
    assert "HOSTNAME=0.0.0.0" in output
    explained = cluster.pyswarm("m1", "explain")
    assert explained.count("so other services cannot connect to it") == 2
    assert explained.count("not at its address in the ingress network") == 2
