"""A service runs on a node with an engine and on a native one. Its processes have the same rights on both."""

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.native_hosts import create, ended
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PROBE = r"""
grep -E '^(Uid|Gid|Cap|NoNewPrivs|Seccomp:|Umask)' /proc/self/status; id -G | tr ' ' '\n' | sort -u
cat /proc/self/oom_score_adj /run/secrets/word; ulimit -c; pwd; env | grep -v ^HOSTNAME | sort
for path in /new /run/secrets/word /etc/hosts /proc/sys/net/ipv4/ip_forward /data/new; do
    echo 1 2>&1 >> $path | grep -o 'Read-only\|denied'
done
unshare -U true 2>&1; wc -c < /proc/timer_list
"""
FLAGS = (
    *("--mode=global", "--stop-grace-period=0s", "--user=1000:1001", "--group=50", "--read-only", "--workdir=/tmp"),
    *("--cap-drop=MKNOD", "--cap-add=NET_ADMIN", "--security-opt=no-new-privileges", "--ulimit=core=1024"),
    *("--env=A=1", "--secret=word", "--mount=type=bind,source=/srv/host,target=/data"),
)


def test_main_process_hook_health_check_and_exec_are_confined_as_with_docker() -> None:
    with new_hosts(1, 1, native=("w1",)) as cluster:
        cluster.form()
        cluster.pyswarm("m1", "secret", "create", "word", "-", input=b"hidden\n")
        for host in cluster.hosts:
            host.path("/srv/host").chmod(0o777)
            host.path("/srv/host/probe").write_text(f"({PROBE}) > /data/$1.part 2>&1; mv /data/$1.part /data/$1")
        create(cluster, "first", "true", "--mode=global", "--restart-condition=none")
        ended(cluster, "first", 2)  # later tasks reuse its compiled seccomp filter
        probes = ("--health-cmd=sh /data/probe check", "--health-interval=1s", "--post-start=sh /data/probe hook")
        create(cluster, "web", "sh /data/probe main; exec sleep 1000", *FLAGS, *probes)

        def running() -> list[str]:
            return [task["ID"] for task in cluster.tasks("web") if task["Status"]["State"] == "running"]

        wait_for("both tasks run", lambda: len(running()) == 2)
        for task in running():
            cluster.pyswarm("m1", "exec", task, "sh", "/data/probe", "exec")
        for name in ("main", "hook", "check", "exec"):
            dockers, ours = (cluster.host(host).path(f"/srv/host/{name}").read_text() for host in ("m1", "w1"))
            assert "NoNewPrivs:\t1" in ours
            assert ours.splitlines() == dockers.splitlines(), name
