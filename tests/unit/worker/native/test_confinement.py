"""The decisions about a task's confinement. tests/e2e/native compares them with a real engine's."""

import errno
import json
from dataclasses import replace
from typing import Any

import pytest

from core.model import (
    BindOptions,
    Mount,
    MountType,
    Privileges,
    ResourceRequirements,
    Resources,
    RunOptions,
    TmpfsOptions,
    Ulimit,
)
from tests.support.data.oci_configs import HOST, PLACE, config_of, task_with
from worker.executor.native.confinement.facts import Bind, User
from worker.executor.native.confinement.limits import unsupported_tuning
from worker.executor.native.confinement.process import further_process
from worker.executor.native.confinement.users import find_user
from worker.task_errors import TaskError

MIB = 2**20
PASSWD = "# users\nroot:x:0:0::/root:/bin/sh\n\napp:x:1000:1001\r\nbroken:x:none:5\n"
GROUP = "staff:x:50:other,app\naudio:x:29\nbad:x:\n"
BARE_HOST = replace(HOST, cgroup_features=frozenset({"devices"}), has_apparmor=False)


def allowed_calls(host=HOST, **fields: Any) -> set[str]:
    rules = config_of(task_with(**fields), host)["linux"]["seccomp"]["syscalls"]
    return {name for rule in rules if rule["action"] == "SCMP_ACT_ALLOW" for name in rule["names"]}


def mounts(place=PLACE, host=HOST, **fields: Any) -> dict[str, dict[str, Any]]:
    return {mount["destination"]: mount for mount in config_of(task_with(**fields), host, place)["mounts"]}


def bind(source: str, read_only: bool = False, propagation: str = "") -> tuple[Mount]:
    return (Mount(MountType.BIND, source, "/in", read_only, bind=BindOptions(propagation)),)


def limits(**fields: int) -> ResourceRequirements:
    return ResourceRequirements(Resources(**fields))


def test_task_is_confined_by_default():
    config = config_of(task_with())
    process, linux = config["process"], config["linux"]
    assert len(process["capabilities"]["bounding"]) == 14
    assert process["capabilities"].keys() == {"bounding", "effective", "permitted"}
    assert (process["apparmorProfile"], process["oomScoreAdj"]) == ("pyswarm-default", 0)
    assert {namespace["type"] for namespace in linux["namespaces"]} == {"mount", "uts", "pid", "ipc", "network"}
    assert ("/proc/kcore" in linux["maskedPaths"], "/proc/sys" in linux["readonlyPaths"]) == (True, True)
    assert linux["resources"]["devices"][0] == {"allow": False, "access": "rwm"}
    assert linux["seccomp"]["defaultAction"] == "SCMP_ACT_ERRNO"
    assert not allowed_calls() & {"mount", "unshare", "keyctl", "bpf", "io_uring_setup"}


def test_seccomp_rules_depend_on_capabilities_architecture_and_kernel():
    assert {"mount", "clone3"} <= allowed_calls(cap_add=("SYS_ADMIN",)) - allowed_calls()
    assert allowed_calls() - allowed_calls(cap_drop=("ALL",)) == {"chroot"}
    assert "ptrace" in allowed_calls() - allowed_calls(replace(HOST, kernel=(4, 4)))
    arm = replace(HOST, machine="aarch64")
    assert allowed_calls() - allowed_calls(arm) == {"arch_prctl", "modify_ldt"}
    assert config_of(task_with(), arm)["linux"]["seccomp"]["architectures"] == ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"]


def test_only_system_calls_that_are_newer_than_the_profile_fail_as_not_implemented():
    seccomp = config_of(task_with())["linux"]["seccomp"]
    rules = [rule for rule in seccomp["syscalls"] if rule.get("errnoRet") == errno.EPERM]
    assert seccomp["defaultErrnoRet"] == errno.ENOSYS
    assert {"mount", "keyctl"} <= set(rules[0]["names"])
    assert not allowed_calls() & set(rules[0]["names"])
    assert {rule["names"][0] for rule in rules[1:]} == {"socket", "clone"}


def test_keys_of_a_seccomp_profile_have_any_case_as_in_docker():
    profile = {"DefaultAction": "SCMP_ACT_ALLOW", "Syscalls": [{"Name": "sync", "ACTION": "SCMP_ACT_ERRNO"}]}
    config = config_of(task_with(security_opt=(f"seccomp={json.dumps(profile)}",), privileged=True))
    assert config["linux"]["seccomp"] == {
        "defaultAction": "SCMP_ACT_ALLOW",
        "syscalls": [{"names": ["sync"], "action": "SCMP_ACT_ERRNO"}],
    }


@pytest.mark.parametrize(
    "profile",
    [
        b"",
        b"\xff",
        b"[]",
        b"{}",
        b"unconfined",
        b"[" * 5000,
        b'{"defaultAction": 1}',
        b'{"defaultAction": "A", "defaultErrnoRet": "n/a"}',
        b'{"defaultAction": "A", "syscalls": [1]}',
        b'{"defaultAction": "A", "syscalls": [{"action": "A"}]}',
        b'{"defaultAction": "A", "syscalls": [{"names": [1], "action": "A"}]}',
        b'{"defaultAction": "A", "syscalls": [{"name": "a", "action": "A", "includes": {"minKernel": "new"}}]}',
        b'{"defaultAction": "A", "architectures": ["A"], "archMap": [{}]}',
    ],
    ids=lambda profile: repr(profile[-30:]),
)
def test_invalid_seccomp_profile_fails_the_task(profile):
    with pytest.raises(TaskError, match="invalid seccomp profile"):
        config_of(task_with(privileges=Privileges(seccomp="custom", seccomp_profile=profile)))


@pytest.mark.parametrize(
    ("fields", "profile"),
    [
        ({"privileged": True}, "unconfined"),
        ({"privileges": Privileges(apparmor="disabled")}, "unconfined"),
        ({"privileged": True, "security_opt": ("apparmor=mine",)}, "mine"),
        ({"security_opt": ("apparmor=docker-default",)}, "pyswarm-default"),
    ],
)
def test_apparmor_profile(fields, profile):
    assert config_of(task_with(**fields))["process"]["apparmorProfile"] == profile


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"security_opt": ("apparmor=mine",)}, "turn AppArmor on"),
        ({"resources": limits(memory_bytes=64 * MIB, pids=5)}, "lack memory limits and limits of processes"),
        ({"resources": limits(nano_cpus=10**9)}, "lack CPU limits"),
        ({"resources": ResourceRequirements(memory_swappiness=0)}, "lack swappiness"),
        ({"cpuset": "0"}, "lack sets of CPUs"),
        ({"device_read_bps": ("/dev/sda:1",)}, "lack block I/O limits"),
    ],
)
def test_task_fails_if_the_host_cannot_confine_it(fields, error):
    with pytest.raises(TaskError, match=error):
        config_of(task_with(**fields), BARE_HOST)


def test_tuning_that_the_host_lacks_is_named_and_left_out():
    options = RunOptions(cpu_shares=5, mem_swappiness=1)
    assert unsupported_tuning(options, BARE_HOST) == ["mem_swappiness", "cpu_shares"]
    assert config_of(task_with(run_options=options), BARE_HOST)["linux"]["resources"].keys() == {"devices"}


def test_capability_that_the_daemon_lacks_fails_the_task():
    with pytest.raises(TaskError, match="does not have the capability CAP_BPF"):
        config_of(task_with(cap_add=("bpf",)), replace(HOST, capabilities=HOST.capabilities - {"CAP_BPF"}))


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"gpus": ("all",)}, "does not support the option gpus: run the service on nodes with a Docker Engine"),
        ({"cap_drop": ("CAP_FLY",)}, "unknown capability CAP_FLY"),
        ({"ulimits": (Ulimit("files"),)}, "unknown ulimit"),
        ({"hostname": "box", "uts": "host"}, "conflicts with the host's UTS"),
        ({"dir": "here"}, "absolute path"),
        ({"env": ("=1",)}, "has no name"),
        ({"args": ("a\0b",)}, "null byte"),
        ({"sysctls": {"kernel.panic": "1"}}, "not in a namespace"),
        ({"sysctls": {"net./../kernel/panic": "1"}}, "not in a namespace"),
        ({"sysctls": {"kernel.msgmax": "1"}, "ipc": "host"}, "not in a namespace"),
        ({"tmpfs": ("/cache:rbind",)}, "invalid tmpfs option"),
        ({"mounts": (Mount(MountType.TMPFS, "", "/a", tmpfs=TmpfsOptions(options=("uid=1,dev",))),)}, "invalid tmpfs"),
        ({"tmpfs": ("/in/",), "mounts": bind("/folder")}, "duplicate mount point /in"),
        ({"tmpfs": ("/a/..",)}, "invalid mount target"),
        ({"mounts": bind("/slave", propagation="rshared")}, "not on a shared mount"),
        ({"mounts": bind("/folder", propagation="slave")}, "not on a shared mount"),
        ({"resources": limits(memory_bytes=MIB)}, "at least 6 MiB"),
        ({"resources": limits(memory_bytes=64 * MIB), "memswap_limit": 8 * MIB}, "needs a memory limit"),
        ({"resources": limits(nano_cpus=3 * 10**9)}, "from 0.01 to 2"),
        ({"resources": limits(nano_cpus=10**9), "cpu_quota": 5000}, "conflicts"),
    ],
)
def test_invalid_setting_fails_the_task(fields, error):
    with pytest.raises(TaskError, match=error):
        config_of(task_with(**fields))


def test_task_in_the_hosts_network_gets_no_network_sysctls():
    place = replace(PLACE, network_namespace=None)
    assert config_of(task_with(), place=place)["linux"]["sysctl"] == {}
    with pytest.raises(TaskError, match="not in a namespace"):
        config_of(task_with(sysctls={"net.ipv4.ip_forward": "1"}), place=place)


def test_only_folders_are_recursively_read_only():
    assert {"ro", "rro"} <= set(mounts(mounts=bind("/folder", True))["/in"]["options"])
    assert mounts(mounts=bind("/file", True))["/in"]["options"] == ["rbind", "ro", "rprivate"]
    assert "rro" not in mounts(host=replace(HOST, kernel=(5, 10)), mounts=bind("/folder", True))["/in"]["options"]


@pytest.mark.parametrize(
    ("mount", "own", "root"),
    [
        (bind("/folder"), "rprivate", None),
        (bind("/var"), "rslave", "rslave"),
        (bind("/var", propagation="rshared"), "rshared", "shared"),
        (bind("/slave", propagation="slave"), "slave", "rslave"),
    ],
)
def test_propagation(mount, own, root):
    assert own in mounts(mounts=mount)["/in"]["options"]
    assert config_of(task_with(mounts=mount))["linux"].get("rootfsPropagation") == root


def test_mounts_come_after_those_that_contain_them_and_replace_the_executors():
    place = replace(PLACE, binds=[Bind("/secret", "/run/secrets/a", True), Bind("/hosts", "/etc/hosts", False)])
    found = mounts(place, tmpfs=("/run/secrets", "/run", "/data", "/dev"), read_only=True)
    assert list(found)[3:] == ["/run", "/data", "/dev", "/run/secrets", "/etc/hosts", "/run/secrets/a"]
    assert (found["/data"]["type"], "ro" in found["/etc/hosts"]["options"]) == ("tmpfs", True)


@pytest.mark.parametrize(
    ("wanted", "added", "user"),
    [
        ("", (), User(0, 0, (0,), True)),
        ("app", (), User(1000, 1001, (1001, 50), True)),
        ("1000", ("audio", "7"), User(1000, 1001, (1001, 50, 29, 7), True)),
        ("app:audio", (), User(1000, 29, (29,), True)),
        ("5", (), User(5, 0, (0,), False)),
        (":9", (), User(0, 9, (9,), True)),
    ],
)
def test_users(wanted, added, user):
    assert find_user(wanted, added, PASSWD, GROUP) == user


@pytest.mark.parametrize("wanted", ["nobody", "app:nobody", "broken", "app:bad", "-1", "4294967296", "9" * 5000])
def test_invalid_user_never_becomes_root(wanted):
    with pytest.raises(TaskError):
        find_user(wanted, (), PASSWD, GROUP)


def test_further_command_is_confined_like_the_task():
    main = config_of(task_with(user="5", env=("A=1",), security_opt=("no-new-privileges",)))["process"]
    process = further_process(main, ["id"], env=["A=2"], tty=True)
    assert {key for key in main if process[key] != main[key]} == {"args", "env", "terminal"}
    assert {"A=2", "TERM=xterm", "HOME=/"} <= set(process["env"])
    assert "HOME=/" not in further_process(main, ["id"], user=User(0, 0, (0,), True))["env"]
