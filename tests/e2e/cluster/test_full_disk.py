"""Tests daemons that start on a disk without a free byte."""

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
PORT = 8080
FILL = """
cd /srv/host
fallocate -l $(( $(df -B1 --output=avail . | tail -1) - 2000000 )) fill
for attempt in 1 2 3; do dd if=/dev/zero of=rest bs=1k oflag=append conv=notrunc; sync -f .; done
! echo x > last
"""


@pytest.mark.parametrize("name", ["w1", "m1"])
def test_daemon_starts_on_a_full_disk_and_recovers(name: str) -> None:
    with new_hosts(managers=1, workers=1, disk_size=300 << 20) as hosts:
        hosts.form()
        hosts.serve("web", 2, PORT)
        host, containers = hosts.host(name), hosts.containers(name)
        hosts.stop_daemon(name)
        host.run("sh", "-c", FILL)
        hosts.start_daemons(name)

        wait_for("the node is active", lambda: hosts.api(name).get("/info")["Swarm"]["LocalNodeState"] == "active")
        wait_for("status names the disk", lambda: "% full" in hosts.pyswarm("m1", "status", check=False))
        hosts.wait_ready(2)
        assert len(hosts.answers(host, PORT, 2)) == 2

        host.run("rm", "/srv/host/fill")
        hosts.check_runs_tasks(name)
        assert hosts.containers(name) == containers
