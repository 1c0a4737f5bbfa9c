"""The confinement of tasks, beside that of the Docker Engine whose version our profiles are from.

The first test compares the OCI configurations field by field. The second one compares what the tasks see.
"""

import json
import os
from collections.abc import Iterator
from dataclasses import replace
from difflib import ndiff
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from core.ids import new_id
from core.model import (
    BindOptions,
    GenericResource,
    Mount,
    MountType,
    Privileges,
    ResourceRequirements,
    Resources,
    Task,
    TmpfsOptions,
    Ulimit,
)
from tests.e2e.native.bare_runtime import HOSTNAME, RUNTIMES, busybox_with, make_bundle, run_bundle
from tests.support.data.oci_configs import seccomp_rules, task_with
from tests.support.lab.newer_engine import debian_13_engine
from tests.support.servers.engine import OTHER_ENGINE, PrivateEngine
from worker.executor.docker.config import container_config

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

MIB = 2**20
API = (1, 45)
OTHERWISE_WITH_CRUN = {
    # The kernel allows neither programs nor devices in /proc, whatever the flags say.
    *("- /proc/sys ro,nosuid,nodev,noexec", "+ /proc/sys ro", "- /proc/bus ro,nosuid,nodev,noexec", "+ /proc/bus ro"),
    "+ core",  # /dev/core is a link to /proc/kcore, which is masked
    "- c 10:200 rwm",  # runc 1.1 allows /dev/net/tun without being asked
}
MASKED_BY_NEWER_ENGINES = ("/proc/interrupts", "/thermal_throttle")
ROOT = busybox_with(
    {
        "etc/passwd": "root:x:0:0::/root:/bin/sh\n# a comment\napp:x:1000:1001::/home/app:/bin/sh\n",
        "etc/group": "root:x:0:\napp:x:1001:\nstaff:x:50:other,app\naudio:x:29:\nwheel:x:10:root\n",
    }
)
PROFILE = {
    "defaultAction": "SCMP_ACT_ALLOW",
    "architectures": ["SCMP_ARCH_X86_64"],
    "syscalls": [
        {"name": "sync", "action": "SCMP_ACT_ERRNO", "errnoRet": 13},
        {"names": ["chroot"], "action": "SCMP_ACT_ERRNO", "excludes": {"caps": ["CAP_SYS_ADMIN"]}},
        {"names": ["uname"], "action": "SCMP_ACT_ERRNO", "includes": {"minKernel": "99.0"}},
        {"names": ["kill"], "action": "SCMP_ACT_ERRNO", "args": [{"index": 1, "value": 10, "op": "SCMP_CMP_EQ"}]},
    ],
}
PROBE = r"""
exec 2>&1
grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp:|Umask|Cpus_allowed_list)' /proc/self/status
env | sort; pwd; cat /proc/self/oom_score_adj; ulimit -Hs; ulimit -c; ulimit -l
cat /proc/sys/kernel/domainname /proc/sys/kernel/msgmax /proc/sys/net/ipv4/ping_group_range
for path in / /sys /proc/sys /proc/bus /dev/shm /sys/fs/cgroup /sys/fs/cgroup/memory /etc/hosts /data /data/in; do
    awk -v path=$path '$5 == path { found = $6 } END { print path, found }' /proc/self/mountinfo |
        sed -E 's/,(rel|no)atime//'
done
for path in /proc/keys /proc/timer_list /dev/zero /dev/fuse /dev/mine; do
    head -c 1 $path 2>/dev/null </dev/null | wc -c
done
ls /sys/firmware | wc -l; ls /dev /.dockerenv; readlink /etc/mtab; stat -c '%a %u:%g' . /data /dev/mine /dev/shm
cd /sys/fs/cgroup
cat memory/memory.limit_in_bytes memory/memory.memsw.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.shares pids/pids.max
cat memory.max memory.swap.max cpu.max pids.max
sort devices/devices.list
unshare -U true; chroot / true; sync
"""
CALLS = r'for (56, 155, 165, 248, 425, 435, 452, 457, 462, 600) { syscall($_, 1 << 28, 0, 0, 0, 0); print "$_ $!\n" }'
"""clone with a user namespace, pivot_root, mount, add_key, io_uring_setup, clone3, fchmodat2, and newer calls."""
DISK = next(path for path in sorted(Path("/dev").iterdir()) if path.is_block_device())


def case(**fields: Any) -> Task:
    defaults = {"image": "plain", "hostname": HOSTNAME, "args": ("sh", "-c", PROBE)}
    return replace(task_with(**defaults | fields), id=new_id())


IMAGES = {
    "plain": {},
    "app": {
        "User": "app",
        "WorkingDir": "/home/app",
        "Env": ["PATH=/bin", "A=image", "B=image", "C=image"],
        "Entrypoint": ["env", "ENTRY=1"],
        "Cmd": ["sh", "-c", PROBE],
    },
}
CASES = {
    "default": case(),
    "image": case(image="app", args=()),
    "arguments": case(image="app"),
    "command": case(image="app", command=("sh", "-c"), args=(PROBE,), dir="/new/folder"),
    "no entry point": case(image="app", command=("",), args=()),
    "environment": case(image="app", env=("A=task", "B", "D=", "HOME=/x", "E=a=b")),
    "generic resources": replace(case(), generic=(GenericResource("gpu", "a"), GenericResource("gpu", "b"))),
    "user by number": case(user="1000"),
    "unknown user": case(user="4711"),
    "user and group": case(user="app:audio", groups=("staff", "77")),
    "added capabilities": case(cap_add=("CAP_SYS_ADMIN", "net_admin"), cap_drop=("CAP_MKNOD",)),
    "no capabilities": case(cap_drop=("ALL",), cap_add=("CAP_CHOWN",)),
    "all capabilities": case(cap_add=("ALL",), cap_drop=("CAP_SYS_PTRACE",)),
    "capabilities of a user": case(user="app", cap_add=("CAP_NET_ADMIN",)),
    "denied and newer system calls": case(
        args=("sh", "-c", f"{PROBE}\nperl -e '{CALLS}'"),
        mounts=tuple(Mount(MountType.BIND, path, path, True) for path in ("/usr", "/lib", "/lib64")),
        env=("PATH=/bin:/usr/bin",),
    ),
    "privileged": case(privileged=True),
    "no new privileges": case(privileges=Privileges(no_new_privileges=True, seccomp="unconfined")),
    "custom seccomp": case(privileges=Privileges(seccomp="custom", seccomp_profile=json.dumps(PROFILE).encode())),
    "security options": case(
        security_opt=(f"seccomp={json.dumps(PROFILE)}", "no-new-privileges", "systempaths=unconfined", "label=disable"),
        cap_add=("SYS_ADMIN",),
    ),
    "read-only": case(read_only=True, mounts=(Mount(MountType.VOLUME, "", "/data"),)),
    "init": case(init=True),
    "devices": case(devices=("/dev/zero:/dev/mine:r", "/dev/net"), device_cgroup_rules=("c 188:* rw", "b *:7 m")),
    "namespaces of the host": case(
        pid="host",
        ipc="host",
        uts="host",
        hostname="",
        env=("HOSTNAME=box",),
        cgroup="host",
        userns_mode="host",
        init=True,
    ),
    "network of the host": case(node_networks=("host",)),
    "private cgroups": case(cgroup="private", ipc="none"),
    "sysctls": case(sysctls={"kernel.msgmax": "4096", "net.ipv4.ping_group_range": "1 2"}, domainname="example.test"),
    "ulimits": case(ulimits=(Ulimit("core", 1024, -1), Ulimit("memlock", 65536, 65536)), oom_score_adj=300),
    "limits": case(resources=ResourceRequirements(Resources(nano_cpus=5 * 10**8, memory_bytes=64 * MIB, pids=50))),
    "swap": case(resources=ResourceRequirements(Resources(memory_bytes=32 * MIB), swap_bytes=MIB)),
    "tuning": case(
        resources=ResourceRequirements(Resources(memory_bytes=64 * MIB)),
        memswap_limit=96 * MIB,
        mem_swappiness=10,
        oom_kill_disable=True,
        cpuset="0",
        cpu_shares=512,
        cpu_period=50_000,
        cpu_quota=25_000,
        shm_size=8 * MIB,
    ),
    "block I/O": case(device_read_bps=(f"{DISK}:100000000",), device_write_iops=(f"{DISK}:10000",)),
    "binds": case(
        mounts=(
            Mount(MountType.BIND, "/usr/share/doc", "/data/in/", True, bind=BindOptions("private", non_recursive=True)),
            Mount(MountType.VOLUME, "", "/data"),
            Mount(MountType.BIND, "/etc/passwd", "/etc/hosts", True),
        )
    ),
    "tmpfs": case(
        mounts=(Mount(MountType.TMPFS, "", "/data", tmpfs=TmpfsOptions(MIB + 1, 0o750)),),
        tmpfs=("/data/in:exec,uid=7,size=1m,ro", "/dev/shm"),
    ),
}


@pytest.fixture(scope="module")
def recorder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a runtime that copies each configuration into its own folder, and calls runc."""
    script = tmp_path_factory.mktemp("recorder") / "runc"
    script.write_text(f'#!/bin/sh\n[ ! -f config.json ] || cp config.json {script.parent}\nexec runc "$@"\n')
    script.chmod(0o755)
    return script


@pytest.fixture(scope="module")
def engine(recorder: Path) -> Iterator[PrivateEngine]:
    with patch.dict(os.environ, {OTHER_ENGINE: str(debian_13_engine())}):
        private = PrivateEngine(f"--add-runtime recorder={recorder} --default-runtime recorder")
    try:
        for name, config in IMAGES.items():
            private.request("POST", f"/images/create?fromSrc=-&repo=base-{name}", ROOT, "x-tar")
            base = create(private, {"Image": f"base-{name}", "Cmd": ["true"]} | config)
            private.request("POST", f"/commit?container={base}&repo={name}", b"{}")
        yield private
    finally:
        private.close()


def create(engine: PrivateEngine, config: dict[str, Any]) -> str:
    return str(engine.request("POST", "/containers/create", json.dumps(config).encode())["Id"])


@pytest.fixture(scope="module", params=CASES)
def task(request: pytest.FixtureRequest) -> Task:
    return CASES[request.param]


@pytest.fixture(scope="module")
def dockers(engine: PrivateEngine, recorder: Path, task: Task) -> tuple[dict[str, Any], str]:
    """Return the configuration that the engine writes for the task, and the task's output."""
    container = create(engine, container_config(task, "cluster", "node", API))
    engine.request("POST", f"/containers/{container}/start")
    engine.request("POST", f"/containers/{container}/wait")
    log = Path(engine.request("GET", f"/containers/{container}/json")["LogPath"]).read_text().splitlines()
    return json.loads(recorder.with_name("config.json").read_text()), "".join(json.loads(line)["log"] for line in log)


def bundle(folder: Path, task: Task) -> dict[str, Any]:
    return make_bundle(folder, ROOT, task, IMAGES[task.spec.container.image])


def meaning(config: dict[str, Any]) -> dict[str, Any]:
    """Return all fields, without the differences in order, in empty values and in the paths of the executors."""
    config = without_empty(config)
    process, linux = config["process"], config["linux"]
    for part, name in ((config, "ociVersion"), (config["root"], "path"), (linux, "cgroupsPath")):
        del part[name]
    config.pop("hooks", None)  # the engine's hook sets up the network
    process["env"] = sorted(set(process["env"]) - {"HOME=/"})  # the engine leaves this default to runc
    process["user"]["additionalGids"] = sorted(set(process["user"].get("additionalGids", ())))
    process["capabilities"] = {name: set(names) for name, names in process.get("capabilities", {}).items()}
    linux["namespaces"] = {namespace["type"] for namespace in linux["namespaces"]}
    linux["devices"] = {
        device["path"]: device | {"fileMode": device["fileMode"] & 0o7777} for device in linux.get("devices", ())
    }
    if (seccomp := linux.get("seccomp", {})).get("defaultAction") == "SCMP_ACT_ERRNO":
        # Our filter names the calls that fail with EPERM, so that newer ones fail with ENOSYS, as they do with runc.
        del seccomp["defaultErrnoRet"]
        seccomp["syscalls"] = seccomp_rules(seccomp)
    linux["devices"].pop("/dev/ptmx", None)  # the runtime replaces it by a link
    linux["resources"]["devices"] = effective_rules(linux["resources"]["devices"])
    config["mounts"] = {mount.pop("destination"): mount for mount in config["mounts"]}
    for mount in config["mounts"].values():
        mount["options"] = {"ro" if option == "rro" else option for option in mount["options"]}
        if mount["type"] == "bind" and not mount["source"].startswith(("/usr/share", "/etc", "/dev")):
            del mount["source"]
    return config


def without_empty(value: Any) -> Any:
    if isinstance(value, list):
        return list(map(without_empty, value))
    if isinstance(value, dict):
        return {key: item for key, item in zip(value, map(without_empty, value.values()), strict=True) if item}
    return value


def effective_rules(rules: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the rules from the last one that matches all devices. The engine repeats its defaults."""
    last = max(number for number, rule in enumerate(rules) if "type" not in rule)
    return [{key: value for key, value in rule.items() if value != -1} for rule in rules[last:]]


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in ours.keys() | theirs.keys():
            yield from differences(ours.get(key), theirs.get(key), f"{path} {key}")
    elif ours != theirs:
        yield f"{path}: {ours}, but Docker has {theirs}"


def test_configuration_equals_dockers(task: Task, dockers: tuple[dict[str, Any], str], tmp_path: Path) -> None:
    ours, theirs = meaning(bundle(tmp_path, task)), meaning(dockers[0])
    masked, dockers_masked = (set(config["linux"].pop("maskedPaths", ())) for config in (ours, theirs))
    assert {path for path in masked if not path.endswith(MASKED_BY_NEWER_ENGINES)} == dockers_masked
    assert list(differences(ours, theirs)) == []


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_task_sees_the_same_as_with_docker(
    task: Task, dockers: tuple[dict[str, Any], str], runtime: str, tmp_path: Path
) -> None:
    bundle(tmp_path, task)
    done = run_bundle(tmp_path, runtime, task)
    assert "CapBnd" in done.stdout, done.stderr
    changed = {line for line in ndiff(dockers[1].splitlines(), done.stdout.splitlines()) if line[0] in "+-"}
    assert changed <= (OTHERWISE_WITH_CRUN if runtime == "crun" else set())
