"""Each field of a task's spec works without an engine, or is in the list of the features that need one."""

import dataclasses
from pathlib import Path

import pytest

from core.model import (
    BindOptions,
    ContainerSpec,
    LogDriver,
    Mount,
    MountType,
    NetworkReference,
    PortConfig,
    Privileges,
    PublishMode,
    ResourceRequirements,
    Resources,
    RunOptions,
    SELinuxContext,
    TaskSpec,
    TmpfsOptions,
    Ulimit,
    VolumeOptions,
)
from core.settings.engine_needs import engine_needs
from tests.support.data.oci_configs import config_of, task_with

ROOT = Path(__file__).parents[2]
GIB = 2**30
SAMPLES = {
    ContainerSpec: {
        **dict.fromkeys(("command", "args", "groups"), ("5",)),
        **dict.fromkeys(("init", "tty", "read_only"), True),
        "env": ("A=1",),
        "dir": "/a",
        "user": "5",
        "sysctls": {"net.a": "1"},
        "oom_score_adj": 5,
        "cap_add": ("BPF",),
        "cap_drop": ("KILL",),
        "ulimits": (Ulimit("core"),),
    },
    RunOptions: {
        **dict.fromkeys(("privileged", "oom_kill_disable"), True),
        **dict.fromkeys(("pid", "ipc", "uts"), "host"),
        **dict.fromkeys(("mem_swappiness", "cpu_shares", "cpu_period", "cpu_quota", "blkio_weight"), 50),
        **dict.fromkeys(("cpu_rt_period", "cpu_rt_runtime", "shm_size", "memswap_limit"), 3 * GIB),
        **dict.fromkeys(("blkio_weight_device", "device_read_bps", "device_write_bps"), ("/dev/sda:50",)),
        **dict.fromkeys(("device_read_iops", "device_write_iops"), ("/dev/sda:50",)),
        **dict.fromkeys(("annotations", "storage_opt"), ("a=b",)),
        **dict.fromkeys(("cgroup_parent", "runtime", "domainname"), "a"),
        "devices": ("/dev/a",),
        "device_cgroup_rules": ("c 1:2 r",),
        "gpus": ("all",),
        "tmpfs": ("/a",),
        "security_opt": ("writable-cgroups",),
        "cgroup": "private",
        "cpuset": "0",
    },
    Privileges: {
        "selinux": SELinuxContext(level="s0"),
        "seccomp": "unconfined",
        "seccomp_profile": b'{"defaultAction": "SCMP_ACT_LOG"}',
        "apparmor": "disabled",
        "no_new_privileges": True,
    },
    ResourceRequirements: {"swap_bytes": 0, "memory_swappiness": 0},
    Resources: {"nano_cpus": 10**9, "memory_bytes": 2 * GIB, "pids": 5},
    Mount: {"type": MountType.TMPFS, "source": "/file", "target": "/b", "read_only": True},
    BindOptions: {"propagation": "private", "non_recursive": True, "selinux": "z"},
    TmpfsOptions: {"size_bytes": 5, "mode": 5, "options": ("exec",)},
    VolumeOptions: {"driver": "plugin"},
    NetworkReference: {"driver_options": {"a": "b"}},
    TaskSpec: {"log_driver": LogDriver("syslog")},
}
"""Values that change the OCI configuration, or need an engine."""
ELSEWHERE = {
    ContainerSpec: {
        "worker/executor": "image labels stop_signal secrets registry_auth",
        "worker/executor/native": "hostname open_stdin hosts health_check",
        "worker": "dns",
        "core": "stop_grace_period configs",
        "manager/validation": "isolation",
        "worker/executor/native/confinement": "mounts privileges run_options",
    },
    RunOptions: {"worker/executor": "platform pull_policy post_start pre_stop"},
    ResourceRequirements: {"worker/executor/native/confinement": "limits", "manager/scheduler": "reservations"},
    Resources: {"manager/scheduler": "generic"},
    Mount: {"worker/executor/native": "bind volume tmpfs", "worker/project_files": "project_path files"},
    BindOptions: {"worker/executor/native": "create_mountpoint"},
    VolumeOptions: {"worker/executor/native": "no_copy labels driver_options subpath"},
    NetworkReference: {"manager": "network_id aliases address"},
    TaskSpec: {
        "worker/executor/native": "container resources node_networks",
        "manager": "restart placement runtime networks",
        "core": "service_labels",
    },
}
"""Fields that the code in these folders reads, apart from the code for the engine."""
WITHOUT_EFFECT = {
    RunOptions: {"userns_mode"},  # `host` is the only mode without an engine
    Mount: {"consistency"},  # only Docker Desktop uses it
    TaskSpec: {"force_update"},  # only its change matters
}


def task_of(part: object):
    """Return a task that has this part of a spec."""
    limits = ResourceRequirements(Resources(memory_bytes=GIB))
    match part:
        case TaskSpec():
            return dataclasses.replace(task_with(), spec=part)
        case ContainerSpec():
            return task_of(TaskSpec(part))
    fields = {
        RunOptions: {"run_options": part, "resources": limits},
        Privileges: {"privileges": part},
        ResourceRequirements: {"resources": part},
        Resources: {"resources": ResourceRequirements(part)},
        Mount: {"mounts": (part,)},
        BindOptions: {"mounts": (Mount(MountType.BIND, "/folder", "/a", bind=part),)},
        TmpfsOptions: {"mounts": (Mount(MountType.TMPFS, "", "/a", tmpfs=part),)},
        VolumeOptions: {"mounts": (Mount(MountType.VOLUME, "", "/data", volume=part),)},
        NetworkReference: {"networks": (part,)},
    }
    return task_with(**fields[type(part)])


BASES = {
    Privileges: Privileges(seccomp="custom", seccomp_profile=b'{"defaultAction": "SCMP_ACT_ALLOW"}'),
    ResourceRequirements: ResourceRequirements(Resources(memory_bytes=GIB)),
    Mount: Mount(MountType.BIND, "/folder", "/a"),
}


@pytest.mark.parametrize("kind", SAMPLES, ids=lambda kind: kind.__name__)
def test_each_field_works_without_an_engine_or_is_in_the_list(kind):
    base = BASES.get(kind) or kind()
    for name, value in SAMPLES[kind].items():
        task = task_of(dataclasses.replace(base, **{name: value}))
        assert engine_needs(task.spec) or config_of(task) != config_of(task_of(base)), f"{name} is ignored"
    known = {*SAMPLES[kind], *WITHOUT_EFFECT.get(kind, ())}
    for folder, names in ELSEWHERE.get(kind, {}).items():
        files = (path for path in (ROOT / folder).rglob("*.py") if "docker" not in path.relative_to(ROOT).parts)
        source = "".join(map(Path.read_text, files))
        assert [name for name in names.split() if f".{name}" not in source] == []
        known.update(names.split())
    assert known == {field.name for field in dataclasses.fields(kind)}


SOCKET = (Mount(MountType.BIND, "/var/run/docker.sock", "/a"),)


@pytest.mark.parametrize(
    ("fields", "needs"),
    [
        ({"privileged": True, "devices": ("/dev/a",), "security_opt": ("label=disable",), "mounts": SOCKET}, ()),
        ({"devices": ("vendor.example/gpu=all",), "gpus": ("1",)}, ("the option gpus", "CDI devices")),
        ({"security_opt": ("label=level:s0",)}, ("SELinux labels",)),
        ({"mounts": SOCKET, "labels": {"pyswarm.docker-socket": "engine"}}, ("the engine's socket",)),
        ({"mounts": (Mount(volume=VolumeOptions(driver="local", driver_options={"type": "nfs"})),)}, ()),
        ({"mounts": (Mount(volume=VolumeOptions(driver_options={"size": "1G"})),)}, ("the volume option size",)),
        ({"log_driver": LogDriver("", {"max-size": "1m", "compress": "true"})}, ("the log option compress",)),
        ({"log_driver": LogDriver("journald", {"tag": "{{.Name}}"})}, ("a template in the log option tag",)),
    ],
)
def test_needs_are_named(fields, needs):
    assert engine_needs(task_with(**fields).spec) == needs


def test_clusters_log_driver_counts_unless_the_service_has_one():
    assert engine_needs(TaskSpec(), (), LogDriver("gelf")) == ("the log driver gelf",)
    assert engine_needs(TaskSpec(log_driver=LogDriver("local")), (), LogDriver("gelf")) == ()


def test_only_host_mode_ports_on_ipv6_addresses_need_an_engine():
    assert engine_needs(TaskSpec(), [PortConfig(host_ip="::1"), PortConfig(publish_mode=PublishMode.HOST)]) == ()
    assert engine_needs(TaskSpec(), [PortConfig(publish_mode=PublishMode.HOST, host_ip="::1")])
