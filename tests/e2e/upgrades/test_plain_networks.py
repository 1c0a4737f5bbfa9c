"""An operator keeps the plain networks of a single server, which would otherwise convert at its first start."""

from pathlib import Path

import pytest

from core.model.tunnels import DECLINING_LABEL
from pyswarm.cli.node.upgrade import decline_encryption
from tests.support.lab.cluster import ignoring_errors, new_hosts
from tests.support.lab.installations import upgrade
from tests.support.servers.versions import THIS_VERSION, unpack_last_release
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]


def test_conversion_can_be_declined_before_the_upgrade_and_begun_later(tmp_path: Path) -> None:
    with new_hosts(managers=1, workers=0) as cluster:
        cluster.form_from(unpack_last_release(tmp_path / "released"))
        api = cluster.api("m1")
        decline_encryption(api, cluster.nodes()["m1"]["ID"])
        assert DECLINING_LABEL in cluster.nodes()["m1"]["Spec"]["Labels"]

        upgrade(cluster, "m1")
        wait_for("the cluster has decided", ignoring_errors(lambda: "EncryptNetworks" in api.get("/swarm")["Spec"]))
        assert api.get("/swarm")["Spec"]["EncryptNetworks"] is False
        wait_for("m1 has registered", lambda: cluster.nodes()["m1"]["Description"]["PyswarmVersion"] == THIS_VERSION)
        assert "The networks are encrypted" in cluster.pyswarm("m1", "update", "--encrypt-networks", "--yes")
