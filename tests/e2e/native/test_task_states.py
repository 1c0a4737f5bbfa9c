"""Each service runs on a node with an engine and on a native one. Their tasks must end in the same way."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.native_hosts import create, ended, outcome
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
ON_BOTH = ("--mode=global", "--restart-condition=none")
QUICK = ("--health-interval=200ms", "--health-retries=2", "--stop-grace-period=0s")
IDLE = "echo ready; while :; do sleep 0.1; done"
UNHEALTHY = "unhealthy container: its health check "


@pytest.fixture(scope="module")
def mixed() -> Iterator[Cluster]:
    with new_hosts(1, 1, native=("w1",)) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def name(mixed: Cluster, request: pytest.FixtureRequest) -> Iterator[str]:
    service = f"service{request.session.items.index(request.node)}"
    yield service
    mixed.pyswarm("m1", "service", "rm", service)


def outcomes(cluster: Cluster, name: str) -> list[Any]:
    return [outcome(task) for task in ended(cluster, name, 2)]


@pytest.mark.parametrize(
    ("script", "flags", "expected"),
    [
        ("true", (), ("complete", 0, "")),
        ("exit 3", (), ("failed", 3, "task: non-zero exit (3)")),
        ("kill -SEGV $$", ("--init",), ("failed", 139, "task: non-zero exit (139)")),
        ("test $$ = 1 && test $(cut -d' ' -f19 /proc/1/stat) = 0", (), ("complete", 0, "")),
        ("test $(ls /proc/self/fd | wc -l) = 4 && grep -q 'SigIgn:.0*[04]$' /proc/1/status", (), ("complete", 0, "")),
        (
            "sleep 5; exec tail /dev/zero",  # containerd misses an OOM kill just after the start
            ("--limit-memory=16M", "--memory-swap=0"),
            ("failed", 137, "task: non-zero exit (137): it used more memory than its limit (OOM)"),
        ),
        (IDLE, ("--health-cmd=exit 4", *QUICK), ("failed", 137, UNHEALTHY + "ended with exit code 4")),
        (IDLE, ("--health-cmd=sleep 99", "--health-timeout=300ms", *QUICK), ("failed", 137, UNHEALTHY + "timed out")),
    ],
    ids=["success", "failure", "signal", "priority", "inheritance", "oom", "unhealthy", "check_timeout"],
)
def test_task_ends_by_itself(mixed: Cluster, name: str, script: str, flags: tuple[str, ...], expected: Any) -> None:
    create(mixed, name, script, *ON_BOTH, *flags)
    assert outcomes(mixed, name) == [expected] * 2


@pytest.mark.parametrize(
    ("script", "flags", "code"),
    [
        (f"trap 'sleep 1; exit 5' TERM; {IDLE}", (), 5),
        (f"trap 'exit 6' USR1; {IDLE}", ("--stop-signal=SIGUSR1",), 6),
        (f"trap 'exit 7' 37; {IDLE}", ("--stop-signal=RTMIN+3",), 7),
        (IDLE, ("--stop-grace-period=1s",), 137),
        (IDLE, ("--init",), 143),
    ],
    ids=["default_signal", "own_signal", "real_time_signal", "grace_period", "init"],
)
def test_task_is_stopped(mixed: Cluster, name: str, script: str, flags: tuple[str, ...], code: int) -> None:
    create(mixed, name, script, *ON_BOTH, *flags)
    wait_for("both have set their traps", lambda: mixed.pyswarm("m1", "service", "logs", name).count("ready") == 2)
    mixed.pyswarm("m1", "service", "update", "--detach", "--constraint-add=node.hostname==none", name)
    assert outcomes(mixed, name) == [("shutdown", code, "")] * 2


def test_task_runs_only_once_it_is_healthy_and_fails_when_it_no_longer_is(mixed: Cluster, name: str) -> None:
    flags = ("--health-cmd=test -e /shared/well", "--health-start-period=1h", *QUICK)
    create(mixed, name, IDLE, *ON_BOTH, *flags, "--mount=type=bind,source=/srv/host,target=/shared")
    wait_for("both have started", lambda: mixed.pyswarm("m1", "service", "logs", name).count("ready") == 2)
    assert not mixed.running(name)
    for host in mixed.hosts:
        host.path("/srv/host/well").touch()
    mixed.wait_running(name, 2)
    for host in mixed.hosts:
        host.path("/srv/host/well").unlink()
    assert outcomes(mixed, name) == [("failed", 137, UNHEALTHY + "ended with exit code 1")] * 2


def test_each_task_gets_its_own_seccomp_filter_after_others_were_compiled(mixed: Cluster, name: str) -> None:
    """The default filter allows `unshare` only with CAP_SYS_ADMIN."""
    create(mixed, name, "unshare -U true", *ON_BOTH)
    for number, change in enumerate(("--force", "--cap-add=SYS_ADMIN", "--force", "--cap-drop=SYS_ADMIN", ""), 1):
        newest = sorted(ended(mixed, name, 2 * number), key=lambda task: task["CreatedAt"])[-2:]
        assert [outcome(task)[1] for task in newest] == [0 if number in (3, 4) else 1] * 2
        if change:
            mixed.pyswarm("m1", "service", "update", "--detach", change, name)


@pytest.mark.parametrize(("command", "code"), [("missing", 127), ("/missing", 127), ("/etc/hosts", 126)])
def test_wrong_command_fails_the_start(mixed: Cluster, name: str, command: str, code: int) -> None:
    mixed.pyswarm("m1", "service", "create", "--detach", f"--name={name}", *ON_BOTH, "busybox", command)
    for state, exit_code, error in outcomes(mixed, name):
        assert (state, exit_code) == ("failed", code), error
        assert error.startswith("starting container failed: ")
        assert "unable to start container process: exec: " in error
