"""The reader of secrets on an engine with the containerd image store."""

import base64

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.newer_engine import use_containerd_store
from tests.support.lab.swarm import Swarm

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def test_many_secrets_are_read_on_an_engine_without_any_image() -> None:
    secrets = {f"key.{number}": base64.b64encode(bytes([number]) * (number + 1)).decode() for number in range(200)}
    with new_hosts(1, 0) as cluster:
        use_containerd_store(cluster.host("m1"))
        swarm = Swarm(cluster)
        swarm.form()
        cluster.form()
        for name, data in secrets.items():
            swarm.api().post("/secrets/create", {"Name": name, "Data": data})

        cluster.pyswarm("m1", "migrate", "copy")

        for name, data in secrets.items():
            assert cluster.api("m1").post(f"/pyswarm/secrets/{name}/compare", {"Data": data})["Same"]
        assert swarm.api().get("/services") == swarm.api().get("/images/json") == []
