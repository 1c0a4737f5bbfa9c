"""Writes the kernel's files about a container into a folder, as cgroup v1 and v2 show them."""

from pathlib import Path

CONTAINER = "ab" * 32
PID = 4242
_NETWORK = """Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier
    lo:     840      10    0    0    0     0          0         0      840      10    0    0    0     0       0   0
  eth0: 1252000     914    1    0    0     0          0         0   300500     420    2    0    0     0       0   0
  eth1:     500       5    0    0    0     0          0         0        0       0    0    0    0     0       0   0
 tunl0:       0       0    0    0    0     0          0         0        0       0    0    0    0     0       0   0
"""
_V1 = {
    "cpuacct/{}/cpuacct.usage": "517694629\n",
    "cpuacct/{}/cpuacct.stat": "user 25\nsystem 26\n",
    "cpu/{}/cpu.stat": "nr_periods 297\nnr_throttled 12\nthrottled_time 3000000000\nnr_bursts 0\nburst_time 0\n",
    "memory/{}/memory.usage_in_bytes": "31014912\n",
    "memory/{}/memory.limit_in_bytes": "209715200\n",
    "memory/{}/memory.stat": "cache 1\nrss 1\ntotal_cache 29667328\ntotal_rss 118784\ntotal_inactive_file 20000000\n",
    "blkio/{}/blkio.throttle.io_service_bytes_recursive": "8:0 Read 4096\n8:0 Write 8192\n8:0 Total 12288\n"
    "253:0 Read 4096\n253:0 Write 0\n253:0 Total 4096\nTotal 16384\n",
    "pids/{}/pids.current": "2\n",
}
_V2 = {
    "{}/cpu.stat": "usage_usec 517694\nuser_usec 250000\nsystem_usec 260000\ncore_sched.force_idle_usec 0\n"
    "nr_periods 297\nnr_throttled 12\nthrottled_usec 3000000\nnr_bursts 0\nburst_usec 0\n",
    "{}/memory.current": "31014912\n",
    "{}/memory.max": "209715200\n",
    "{}/memory.stat": "anon 118784\nfile 29667328\nkernel 500000\ninactive_file 20000000\nactive_file 0\n",
    "{}/io.stat": "8:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0\n253:0 rbytes=4096 wbytes=0 rios=1 wios=0\n",
    "{}/pids.current": "2\n",
}


def write_v1(folder: Path) -> None:
    """Write the files of a container in cgroup v1. A process runs in a group inside the container's group."""
    group = f"docker/{CONTAINER}"
    controllers = ("pids", "blkio", "memory", "cpu,cpuacct", "name=systemd")
    lines = [f"{number}:{name}:/{group}/inner\n" for number, name in enumerate(controllers, 1)]
    _write(folder, group, _V1, "".join(lines) + "0::/\n")


def write_v2(folder: Path) -> None:
    """Write the files of a container in cgroup v2, as under systemd."""
    group = f"system.slice/docker-{CONTAINER}.scope"
    (folder / "cgroup.controllers").write_text("cpu io memory pids\n")
    _write(folder, group, _V2, f"0::/{group}\n")


def _write(folder: Path, group: str, files: dict[str, str], membership: str) -> None:
    process = {f"{PID}/cgroup": membership, f"{PID}/net/dev": _NETWORK}
    for name, text in (files | process).items():
        path = folder / name.format(group)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
