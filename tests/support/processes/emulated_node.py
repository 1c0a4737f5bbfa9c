"""Uses a native node as a systemd service, and checks how its tasks are confined.

This is the program of a guest in QEMU, because it changes the whole system. Its argument is the package `apparmor`.
"""

import json
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from pyswarm.client.connection import Client
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.waiting import wait_for
from worker.executor.native.images.podman import podman_command

ADDRESS = "192.0.2.1"
STATE = Path("/var/lib/pyswarm")
MIB = 2**20
_PREPARE = f"""
mkdir -p {STATE} /var/lib/containers /run/systemd/system/pyswarm.service.d
mount -t tmpfs -o mode=700 tmpfs {STATE}
mount -t tmpfs tmpfs /var/lib/containers  # the machine may change podman's cache there while the guest reads it
rm -f /sbin/apparmor_parser
ip link add eth0 up type bridge
ip address add {ADDRESS}/24 dev eth0
cp pyswarm/daemon/pyswarm.service /run/systemd/system
cat > /run/systemd/system/pyswarm.service.d/test.conf <<END
[Service]
WorkingDirectory=$PWD
ExecStart=
ExecStart={sys.executable} -m pyswarm daemon --executor native
StandardOutput=tty
END
systemctl daemon-reload
systemctl start pyswarm
"""
_SERVE = "mkdir /www && echo hello > /www/index.html && exec httpd -f -p 80 -h /www"
_MOUNT = "mount -t tmpfs tmpfs /tmp"
_OWN_STATE = "cat /proc/self/attr/current; grep -E '^(CapEff|Seccomp):' /proc/self/status"
_CONFINED = "pyswarm-default (enforce) CapEff: 00000000a80425fb Seccomp: 2"
api = Client(f"unix://{DEFAULT_SOCKET}")
failures: list[str] = []


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def expect(what: str, found: object, expected: object) -> None:
    """Record a failure and continue, because each run takes long."""
    print(f"{what}: {found!r}", flush=True)
    if found != expected:
        failures.append(f"{what}: {found!r} instead of {expected!r}")


def create(name: str, script: str, container: Any = (), template: Any = (), service: Any = ()) -> None:
    spec = {"Image": "busybox", "Args": ["sh", "-c", script], **dict(container)}
    task = {"ContainerSpec": spec, "RestartPolicy": {"Condition": "none"}, **dict(template)}
    api.post("/services/create", {"Name": name, "TaskTemplate": task, **dict(service)})


def status(name: str, *states: str) -> Any:
    """Wait until the service's only task has ended, or has one of `states`."""

    def reached() -> Any:
        time.sleep(0.5)  # the guest is slow
        tasks = api.get("/tasks", {"filters": json.dumps({"service": [name]})})
        return tasks and tasks[0]["Status"]["State"] in ("complete", "failed", "rejected", *states) and tasks[0]

    return wait_for(f"the task of {name} has got so far", reached)["Status"]


def result(name: str, script: str, container: Any = (), template: Any = ()) -> str:
    """Run a task to its end, and return its error; empty if it has succeeded."""
    create(name, script, container, template)
    return str(status(name).get("Err", ""))


def limits_of(pid: int) -> list[str]:
    group = Path("/sys/fs/cgroup", Path(f"/proc/{pid}/cgroup").read_text().strip().removeprefix("0::/"))
    return [(group / name).read_text().strip() for name in ("memory.max", "memory.swap.max", "cpu.max", "pids.max")]


def start_node() -> None:
    shell(_PREPARE)
    wait_for("the daemon answers", lambda: time.sleep(0.5) or api.is_up())
    command = [*podman_command(STATE / "native/images"), "import", "--quiet", "-", "docker.io/library/busybox:latest"]
    subprocess.run(command, input=built_from_busybox(), check=True)
    api.post("/swarm/init", {"AdvertiseAddr": ADDRESS, "ListenAddr": ADDRESS, "Spec": {"EncryptNetworks": False}})


def check_missing_parser(package: str) -> None:
    error = result("early", "true")
    expect("without apparmor_parser, a task fails", "install the package apparmor" in error or error, True)
    shell(f"dpkg-deb --fsys-tarfile {package} | tar -x --keep-directory-symlink -C /")


def check_service() -> None:
    check = {"Test": ["CMD-SHELL", f'test "$(echo $({_OWN_STATE}))" = "{_CONFINED}"'], "Interval": 3 * 10**9}
    limits = {"Limits": {"MemoryBytes": 32 * MIB, "NanoCPUs": 5 * 10**8, "Pids": 40}}
    ports = {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}}
    create("web", _SERVE, {"Healthcheck": check}, {"Resources": limits}, ports)
    found = status("web", "running")
    expect("a task whose health check is confined runs", (found["State"], found.get("Err")), ("running", None))
    pid, expected = found["ContainerStatus"]["PID"], [str(32 * MIB), str(32 * MIB), "50000 100000", "40"]
    expect("its profile", Path(f"/proc/{pid}/attr/current").read_text(), "pyswarm-default (enforce)\n")
    records = STATE.glob("native/containers/*/container.json")
    expect("its runtime", {json.loads(record.read_text())["runtime"] for record in records}, {"crun"})
    expect("its limits", limits_of(pid), expected)
    expect("its published port", wait_for("the port answers", page), b"hello\n")
    shell("systemctl daemon-reload; systemctl restart pyswarm")
    wait_for("the daemon answers", lambda: time.sleep(0.5) or api.is_up())
    wait_for("the manager leads", lambda: time.sleep(0.5) or api.get("/info")["Swarm"].get("Nodes"))
    expect("after a restart of the unit, another task succeeds", result("later", "true"), "")
    expect("the first one still runs", status("web", "running")["ContainerStatus"]["PID"], pid)
    expect("with its limits and its port", (limits_of(pid), page()), (expected, b"hello\n"))
    api.delete("/services/web")
    wait_for("it stops", lambda: time.sleep(0.5) or not Path(f"/proc/{pid}").exists())


def page() -> bytes:
    try:
        with urlopen(f"http://{ADDRESS}:8080", timeout=5) as response:
            return bytes(response.read())
    except OSError:
        return b""


def check_profiles() -> None:
    shell("printf pyswarm-default > /sys/kernel/security/apparmor/.remove")
    admin = {"CapabilityAdd": ["CAP_SYS_ADMIN"]}
    expect("a removed profile is loaded again, and denies mounts", result("denied", f"! {_MOUNT}", admin), "")
    disabled = {"Privileges": {"AppArmor": {"Mode": "disabled"}}}
    expect("without a profile, the mount works", result("allowed", _MOUNT, admin | disabled), "")
    error = result("unknown", "true", {"RunOptions": {"SecurityOpt": ["apparmor=mine"]}})
    expect("an unknown profile fails the task", "no AppArmor profile mine" in error or error, True)


def check_cgroups() -> None:
    script = "mknod /dev/port c 1 4 && ! true < /dev/port && grep -qx 0::/ /proc/1/cgroup && ! mkdir /sys/fs/cgroup/a"
    expect("a task gets no device and no writable cgroup", result("devices", script), "")
    error = result("hungry", "exec tail /dev/zero", (), {"Resources": {"Limits": {"MemoryBytes": 8 * MIB}}})
    expect("a task above its memory limit is killed", "(OOM)" in error or error, True)


if __name__ == "__main__":
    assert Path("/run/busybox").exists(), "run this only in the guest of tests/support/system/qemu.py"
    start_node()
    check_missing_parser(sys.argv[1])
    check_service()
    check_profiles()
    check_cgroups()
    assert not failures, "\n".join(failures)
