"""`exec` and `stack run` work while a cluster has daemons of 0.4.0, which know no end marks."""

import os

import pytest

from tests.support.lab.cluster import SLOW_HEARTBEAT, new_hosts
from tests.support.lab.one_offs import SERVICES, deploy_shop
from tests.support.servers.versions import RELEASE_0_4, unpack

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]


@pytest.mark.parametrize("old_host", ["m1", "w1"])
def test_input_output_and_exit_code_pass_an_old_daemon(old_host, tmp_path):
    data = os.urandom(1_000_000)
    with new_hosts(1, 1, native=["w1"]) as cluster:
        cluster.start_daemon_from(unpack(RELEASE_0_4, tmp_path), old_host)
        cluster.form(*SLOW_HEARTBEAT)
        deploy_shop(cluster)
        for name in SERVICES:
            for command in (("exec", "-i"), ("stack", "run")):
                words = ("pyswarm", *command, f"shop_{name}", "sh", "-c", "cat; exit 7")
                done = cluster.host("m1").run(*words, input=data, check=False)
                assert (done.returncode, done.stderr) == (7, b"")
                assert done.stdout == data
