"""`service logs` works while a cluster has a daemon of 0.6.0, which knows no blocks of lines."""

import pytest

from pyswarm.tools.dev.lab import host_names
from tests.support.lab.cluster import SLOW_HEARTBEAT, new_hosts
from tests.support.servers.versions import RELEASE_0_6, unpack

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
LINES = 20_000


@pytest.mark.parametrize(("old_host", "managers", "workers"), [("m1", 2, 0), ("w1", 1, 1)])
def test_lines_of_old_and_new_nodes_are_merged_on_each_manager(old_host, managers, workers, tmp_path):
    names = host_names(managers, workers)
    with new_hosts(managers, workers, native=names) as cluster:
        cluster.start_daemon_from(unpack(RELEASE_0_6, tmp_path / "source"), old_host)
        cluster.form(*SLOW_HEARTBEAT)
        job = ("--name=count", "--mode=global-job", "--no-resolve-image", "busybox")
        cluster.pyswarm("m1", "service", "create", *job, "sh", "-c", f"seq {LINES}; echo done >&2")
        command = ("pyswarm", "service", "logs", "-t", "count")
        first, *others = (cluster.host(name).run(*command) for name in names[:managers])

    assert all((other.stdout, other.stderr) == (first.stdout, first.stderr) for other in others)
    assert [line.split()[-1] for line in first.stderr.splitlines()] == [b"done", b"done"]
    rows = [line.split() for line in first.stdout.decode().splitlines()]
    assert [row[0] for row in rows] == sorted(row[0] for row in rows)
    for name in names:
        assert [int(row[-1]) for row in rows if row[1].endswith(f"@{name}")] == list(range(1, LINES + 1))
