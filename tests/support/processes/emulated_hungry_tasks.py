"""Runs tasks that take all memory and all process ids of a native node, and checks what protects pyswarm's processes.

This is the program of a guest in QEMU, like `emulated_node.py`. Its argument is the package `apparmor`.
"""

import re
import subprocess
import sys
import time
from pathlib import Path

from tests.support.processes.emulated_node import (
    MIB,
    api,
    create,
    expect,
    failures,
    page,
    result,
    shell,
    start_node,
    status,
)
from tests.support.waiting import wait_for

_CGROUPS = Path("/sys/fs/cgroup")
_PIDS = 1000
_SERVE = "mkdir /www && echo hello > /www/index.html && exec httpd -f -p 80 -h /www"
_IS_ORDINARY = 'test "$(cat /proc/self/oom_score_adj) $(cut -d" " -f19 /proc/self/stat)" = "0 0"'
TAKE_MEMORY = """
read -r _ kilobytes _ </proc/meminfo
mkfifo /start /filled
for _ in $(seq 0 15000 "$kilobytes"); do dd if=/dev/zero of=/start bs=15M count=1 & done
(head -c 1 >/dev/null; sleep 10; sleep 1d 3</start) </filled &
exec dd if=/dev/zero of=/filled bs=40M count=1
"""
"""Takes all memory. Each process is smaller than the daemon, which the kernel would therefore kill first.

Without free memory, an emulated machine hardly runs a program. So all processes start beforehand, and the largest one
must be the container's first, whose end lets the kernel kill the others.
"""
_TAKE_PIDS = "(while true; do sleep 9999 & done); exec sleep 9999"


def pids_of(pattern: str) -> list[int]:
    found = subprocess.run(["pgrep", "-f", pattern], capture_output=True, text=True)
    return [int(pid) for pid in found.stdout.split()]


def own_pids() -> list[list[int]]:
    """Return the processes of the daemon, of the relay and of the router."""
    return [pids_of("pyswarm daemon"), pids_of("ingress.relay"), pids_of("^[^ ]*haproxy .*-W")]


def oom_score(pid: int) -> int:
    return int(Path(f"/proc/{pid}/oom_score_adj").read_text())


def setting(pid: int, name: str) -> int:
    group = Path(f"/proc/{pid}/cgroup").read_text().strip().removeprefix("0::/")
    return int((_CGROUPS / group / name).read_text())


def start_site() -> None:
    check = {"Test": ["CMD-SHELL", _IS_ORDINARY], "Interval": 3 * 10**9, "Retries": 1000}
    ports = {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}
    route = {"pyswarm.route.1.host": "web.test", "pyswarm.route.1.port": "80"}
    service = {"EndpointSpec": ports, "Labels": route}
    create("web", f"{_IS_ORDINARY} && {_SERVE}", {"Healthcheck": check}, (), service)
    expect("a task and its health check have the ordinary priorities", status("web", "running")["State"], "running")
    wait_for("the router runs", lambda: time.sleep(0.5) or len(own_pids()[2]) > 1)
    expect("the router", status("pyswarm-router", "running")["State"], "running")


def check_settings() -> None:
    (daemon,), (relay,), router = own_pids()
    expect("the OOM scores", {oom_score(pid) for pid in (daemon, relay, *router)}, {-500})
    expect("the CPU weights", [setting(pid, "cpu.weight") for pid in (daemon, relay)], [500, 500])
    expect("the router's weight is above a task's", setting(router[0], "cpu.weight") > 100, True)
    expect("the minimum memory", [setting(pid, "memory.min") for pid in (daemon, relay)], [128 * MIB, 32 * MIB])
    expect("that of the slice", int((_CGROUPS / "system.slice/memory.min").read_text()), 224 * MIB)
    expect("that of the router", [setting(router[0], name) for name in ("memory.min", "../memory.min")], [64 * MIB] * 2)


def check_upgrade() -> None:
    """Take the protection from the relay and the router, as if an earlier version had started them."""
    _, (relay,), router = own_pids()
    for pid in (relay, *router):
        Path(f"/proc/{pid}/oom_score_adj").write_text("0")
    scope = Path(f"/proc/{relay}/cgroup").read_text().strip().rpartition("/")[2]
    shell(f"systemctl set-property --runtime {scope} CPUWeight=100 MemoryMin=0; systemctl restart pyswarm")
    wait_for("the router is protected", lambda: time.sleep(0.5) or oom_score(router[0]))
    wait_for("the relay is protected", lambda: time.sleep(0.5) or setting(relay, "memory.min"))
    wait_for("the manager leads", lambda: time.sleep(0.5) or (api.is_up() and api.get("/info")["Swarm"].get("Nodes")))
    master, worker = router
    wait_for("the new daemon's reload has ended", lambda: time.sleep(0.5) or worker not in own_pids()[2])
    _, relays, processes = own_pids()
    expect("a new daemon keeps the relay and the router", (relays, master in processes), ([relay], True))
    check_settings()


def check_memory() -> None:
    before = own_pids()
    error = result("hungry", TAKE_MEMORY)
    expect("a task that takes all memory is killed", "(OOM)" in error or error, True)
    expect("pyswarm's processes are the same", own_pids(), before)
    findings = api.get("/pyswarm/findings")
    expect(
        "a finding names the service",
        bool(re.search("ran out of memory, and [^:]* hungry.1", str(findings))) or findings,
        True,
    )


def check_pids() -> None:
    before = own_pids()
    create("forks", _TAKE_PIDS)
    count = _CGROUPS / "pyswarm/pids.current"
    wait_for("the tasks reach their limit", lambda: time.sleep(0.5) or int(count.read_text()) >= 0.75 * _PIDS)
    time.sleep(5)
    expect("the tasks' limit", int((_CGROUPS / "pyswarm/pids.max").read_text()), _PIDS * 4 // 5)
    expect("programs still start, and pyswarm's processes are the same", own_pids(), before)
    expect("the published port", page(), b"hello\n")
    api.delete("/services/forks")
    wait_for("the daemon stops the task", lambda: time.sleep(0.5) or int(count.read_text()) < 0.25 * _PIDS)


if __name__ == "__main__":
    assert Path("/run/busybox").exists(), "run this only in the guest of tests/support/system/qemu.py"
    Path("/proc/self/oom_score_adj").write_text("-1000")  # only systemd starts the daemon, so it inherits nothing
    shell(f"echo {_PIDS} > /proc/sys/kernel/threads-max")
    start_node()
    shell(f"dpkg-deb --fsys-tarfile {sys.argv[1]} | tar -x --keep-directory-symlink -C /")
    start_site()
    check_settings()
    check_upgrade()
    check_pids()
    check_memory()
    assert not failures, "\n".join(failures)
