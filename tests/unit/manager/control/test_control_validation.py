"""Validation of specs, as far as it does not depend on the cluster's state.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.clock import MILLISECOND, SECOND
from core.errors import InvalidArgument, PyswarmError, ResourceExhausted
from core.model import (
    BindOptions,
    ClusterSpec,
    ContainerSpec,
    DNSConfig,
    EndpointMode,
    EndpointSpec,
    GenericResource,
    HealthCheck,
    LogDriver,
    Mount,
    MountType,
    NodeSpec,
    Placement,
    PortConfig,
    Privileges,
    Protocol,
    PublishMode,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    TmpfsOptions,
    Ulimit,
    UpdateConfig,
    VolumeOptions,
)
from manager.validation import validate_cluster_spec, validate_node_spec, validate_service_spec
from tests.support.memory.control_world import host, ingress, make_spec

DAY = 86_400 * SECOND


def refused(spec: ServiceSpec, words: str, kind: type[PyswarmError] = InvalidArgument) -> None:
    with pytest.raises(kind, match=words):
        validate_service_spec(spec)


def with_container(**fields: object) -> ServiceSpec:
    return make_spec(task=TaskSpec(container=ContainerSpec(**{"image": "nginx", **fields})))


def with_task(**fields: object) -> ServiceSpec:
    return make_spec(task=TaskSpec(container=ContainerSpec(image="nginx"), **fields))


@pytest.mark.parametrize("name", ["a", "0", "web", "Web-1", "a_b", "a--b", "x" * 63])
def test_API_01_valid_names_are_accepted(name: str):
    validate_service_spec(make_spec(name))


@pytest.mark.parametrize("name", ["", "-web", "web-", "_web", "we b", "wéb", "a.b", "web\n", "x" * 64, "../etc"])
def test_API_01_invalid_names_are_refused(name: str):
    refused(make_spec(name), "name")


def test_API_01_check_of_a_long_name_is_fast():
    refused(make_spec("a" + "-_" * 100_000), "63 characters")
    refused(make_spec("a" + "-" * 60 + "!"), "DNS")


@pytest.mark.parametrize(
    ("resources", "words"),
    [
        (Resources(nano_cpus=999_999), "invalid cpu value 0.000999999: Must be at least 0.001"),
        (Resources(nano_cpus=-1), "invalid cpu value"),
        (Resources(memory_bytes=-1), "invalid memory value"),
    ],
)
def test_API_02_too_small_resources_are_refused(resources: Resources, words: str):
    refused(with_task(resources=ResourceRequirements(limits=resources)), words)
    refused(with_task(resources=ResourceRequirements(reservations=resources)), words)


def test_API_02_smallest_resources_are_accepted():
    least = Resources(10**6, 4 << 20)
    validate_service_spec(with_task(resources=ResourceRequirements(replace(least, memory_bytes=6 << 20), least)))


def test_API_02_too_small_memory_reservation_is_refused():
    reservations = Resources(memory_bytes=(4 << 20) - 1)
    words = "invalid memory value 4194303: Must be at least 4MiB"
    refused(with_task(resources=ResourceRequirements(reservations=reservations)), words)


@pytest.mark.parametrize("size", [1 << 20, 4 << 20, (6 << 20) - 1])
def test_memory_limit_below_the_engines_minimum_is_refused(size: int):
    limits = Resources(memory_bytes=size)
    refused(with_task(resources=ResourceRequirements(limits)), "Minimum memory limit allowed is 6MB")


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (with_task(restart=RestartPolicy(delay=-1)), "restart delay cannot be negative"),
        (with_task(restart=RestartPolicy(window=-1)), "restart window cannot be negative"),
        (with_task(restart=RestartPolicy(max_attempts=-1)), "restart attempts cannot be negative"),
        (with_container(stop_grace_period=-1), "stop grace period cannot be negative"),
        (make_spec(update=UpdateConfig(delay=-1)), "update delay cannot be negative"),
        (make_spec(update=UpdateConfig(monitor=-1)), "update monitor cannot be negative"),
        (make_spec(rollback=UpdateConfig(parallelism=-1)), "rollback parallelism cannot be negative"),
        (make_spec(update=UpdateConfig(max_failure_ratio=1.1)), "less than 0 or bigger than 1"),
        (make_spec(update=UpdateConfig(max_failure_ratio=-0.1)), "less than 0 or bigger than 1"),
        (make_spec(update=UpdateConfig(max_failure_ratio=float("nan"))), "less than 0 or bigger than 1"),
        (make_spec(replicas=-1), "replicas cannot be negative"),
        (make_spec(replicas=100_001), "at most 100000 replicas, not 100001"),
        (make_spec(mode=ServiceMode.GLOBAL, replicas=3), "a global service"),
        (with_task(placement=Placement(("node.role=manager",))), "with == or !="),
        (with_task(node_networks=("host", "bridge")), "only one of the networks 'bridge' and 'host'"),
        (with_container(privileges=Privileges(seccomp="strict")), "default, unconfined, custom"),
        (with_container(privileges=Privileges(seccomp="custom")), "needs a profile in JSON"),
        (with_container(privileges=Privileges(seccomp="custom", seccomp_profile=b"\xff{}")), "needs a profile in JSON"),
        (with_container(privileges=Privileges(apparmor="off")), "default, disabled"),
        (with_container(mounts=(Mount(target="/m", volume=VolumeOptions(subpath="a/../b")),)), "without '..'"),
        (with_container(hostname="a\x1b[2Jb"), "control characters"),
        (with_container(image=""), "image reference must be provided"),
        (with_container(image="library/UPPER"), 'ContainerSpec: "library/UPPER" is not a valid repository/tag'),
        (with_container(image="nginx:"), "not a valid repository/tag"),
        (with_container(image="a b"), "not a valid repository/tag"),
        (with_container(image="x" * 2_000), "not a valid repository/tag"),
        (with_container(stop_signal="TERM; rm"), "is not a signal"),
    ],
)
def test_API_02_invalid_service_settings_are_refused(spec: ServiceSpec, words: str):
    refused(spec, words)


@pytest.mark.parametrize(
    "image",
    [
        "nginx",
        "nginx:1.27-alpine",
        "library/nginx",
        "registry.example.com:5000/team/app:v1",
        "localhost/app",
        "[::1]:5000/app",
        "nginx@sha256:" + "a" * 64,
        "ghcr.io/o/a__b.c-d:T_1.2@sha256:" + "0" * 64,
    ],
)
def test_valid_image_names_are_accepted(image: str):
    validate_service_spec(with_container(image=image))


@pytest.mark.parametrize("signal", ["SIGTERM", "TERM", "sigint", "9", "SIGRTMIN+3", ""])
def test_valid_stop_signals_are_accepted(signal: str):
    validate_service_spec(with_container(stop_signal=signal))


def health(*test: str, **periods: int) -> ServiceSpec:
    return with_container(health_check=HealthCheck(test, **periods))


def requirements(**fields: object) -> ServiceSpec:
    return with_task(resources=ResourceRequirements(**fields))


def generic(*resources: GenericResource) -> ServiceSpec:
    return requirements(reservations=Resources(generic=resources))


MEMORY = Resources(memory_bytes=64 << 20)


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (health(interval=MILLISECOND - 1), "the health check's interval must be at least 1ms, not 999.999µs"),
        (health(timeout=1), "the health check's timeout must be at least 1ms"),
        (health(start_period=-1), "the health check's start period must be at least 1ms"),
        (health(start_interval=1), "the health check's start interval must be at least 1ms"),
        (health(retries=-1), "retries cannot be negative"),
        (health("EXEC", "true"), "must begin with NONE, CMD or CMD-SHELL, not with 'EXEC'"),
        (health("CMD"), "needs a command after CMD"),
        (health("CMD-SHELL", ""), "needs a command after CMD-SHELL"),
        (with_container(oom_score_adj=1001), "from -1000 to 1000, not 1001"),
        (with_container(cap_add=("NET ADMIN",)), "'NET ADMIN' is not a capability"),
        (with_container(cap_drop=("",)), "'' is not a capability"),
        (with_container(hosts=("10.0.0.9",)), "write an IP address and a name"),
        (with_container(hosts=("db 10.0.0.9",)), "write an IP address and a name"),
        (with_container(hosts=("",)), "write an IP address and a name"),
        (with_container(dns=DNSConfig(("dns.example",))), "'dns.example' is not an IP address"),
        (with_container(sysctls={"": "1"}), "a sysctl needs a name"),
        (with_container(ulimits=(Ulimit("files", 1, 2),)), "invalid ulimit 'files'"),
        (with_container(ulimits=(Ulimit("nofile", 3, 2),)), r"soft limit \(3\) must not be above the hard limit \(2\)"),
        (with_container(ulimits=(Ulimit("nofile", -1, 2),)), r"soft limit \(unlimited\) must not be above the hard"),
        (with_container(ulimits=(Ulimit("nofile", -2, -1),)), "cannot be below -1"),
        (with_container(ulimits=(Ulimit("nofile", 1, 2), Ulimit("nofile", 1, 2))), "ulimit nofile is given twice"),
        (requirements(limits=Resources(pids=-1)), "the number of processes cannot be negative"),
        (requirements(swap_bytes=1), "set a memory limit too"),
        (requirements(limits=MEMORY, swap_bytes=-2), "swap cannot be below -1"),
        (requirements(memory_swappiness=101), "from 0 to 100"),
        (generic(GenericResource("", value=1)), "a generic resource needs a name"),
        (generic(GenericResource("gpu", value=-1)), "the number of gpu must not be negative"),
        (requirements(limits=Resources(generic=(GenericResource("gpu", value=1),))), "cannot be limited"),
        (with_task(placement=Placement(max_replicas=-1)), "replicas per node cannot be negative"),
    ],
)
def test_API_02_invalid_container_settings_are_refused(spec: ServiceSpec, words: str):
    refused(spec, words)


def test_log_options_without_a_log_driver_are_accepted():
    validate_service_spec(with_task(log_driver=LogDriver(options={"max-size": "1m"})))


def test_API_02_valid_container_settings_are_accepted():
    validate_service_spec(health())
    validate_service_spec(health("NONE"))
    validate_service_spec(health("CMD", "true", interval=MILLISECOND, timeout=SECOND, retries=3))
    validate_service_spec(requirements(limits=MEMORY, swap_bytes=-1, memory_swappiness=-1))
    validate_service_spec(generic(GenericResource("gpu", value=1), GenericResource("ssd", value=2)))
    validate_service_spec(
        with_container(
            hosts=("10.0.0.9 db db.local", "::1 six", "host-gateway node"),
            dns=DNSConfig(("10.0.0.53", "fe80::1"), ("ex.org",), ("ndots:1",)),
            cap_add=("CAP_NET_ADMIN", "sys_time"),
            cap_drop=("ALL",),
            ulimits=(Ulimit("nofile", 1024, -1), Ulimit("nproc", -1, -1), Ulimit("core", 0, 0)),
            oom_score_adj=-1000,
        )
    )


def mount(kind: MountType, source: str = "", target: str = "/t", **options: object) -> Mount:
    return Mount(type=kind, source=source, target=target, **options)


@pytest.mark.parametrize(
    ("mounts", "words"),
    [
        ([mount(MountType.VOLUME, target="")], "invalid mount target"),
        ([mount(MountType.VOLUME, target="relative")], "invalid mount target"),
        ([mount(MountType.BIND, "relative")], "invalid bind mount source"),
        ([mount(MountType.BIND)], "invalid bind mount source"),
        ([mount(MountType.BIND, "/a", bind=BindOptions(propagation="odd"))], "unknown propagation"),
        ([mount(MountType.VOLUME, "/a")], "invalid volume mount source"),
        ([mount(MountType.VOLUME, "../a")], "is not a valid volume name"),
        ([mount(MountType.TMPFS, "a")], "source must be empty"),
        ([mount(MountType.TMPFS, tmpfs=TmpfsOptions(size_bytes=-1))], "cannot be negative"),
        ([mount(MountType.VOLUME, "a", consistency="odd")], "unknown consistency"),
        ([mount(MountType.BIND, "/a", volume=VolumeOptions())], "volume options are not valid for type bind"),
        ([mount(MountType.VOLUME, "a"), mount(MountType.VOLUME, "b")], "duplicate mount point: /t"),
        ([mount(MountType.VOLUME, "a"), mount(MountType.BIND, "/b", "/x/../t/")], "duplicate mount point"),
        ([mount(MountType.BIND, "/a", project_path="./a", files="nginx")], "Files must be like"),
        ([mount(MountType.BIND, "/a", files=f"pyswarm.invalid/a@sha256:{'0' * 64}")], "ProjectPath is needed"),
        ([mount(MountType.BIND, "/a", project_path="./a")], "only for a bind mount with Files"),
        ([mount(MountType.VOLUME, project_path="./a", volume=VolumeOptions())], "or for a named volume"),
    ],
)
def test_API_02_invalid_mounts_are_refused(mounts: list[Mount], words: str):
    refused(with_container(mounts=tuple(mounts)), words)


def test_valid_mounts_are_accepted():
    mounts = (
        mount(MountType.VOLUME),
        mount(MountType.VOLUME, "data", "/data", volume=VolumeOptions(no_copy=True)),
        mount(MountType.BIND, "/etc", "/etc2", bind=BindOptions("rslave"), consistency="cached"),
        mount(MountType.TMPFS, target="/tmp2", tmpfs=TmpfsOptions(1 << 20, 0o1777)),
        mount(MountType.VOLUME, "data-{{.Task.Slot}}", "/data2"),
        mount(MountType.BIND, '{{index .Service.Labels "dir"}}', "{{.Service.Name}}"),
    )
    validate_service_spec(with_container(mounts=mounts))


@pytest.mark.parametrize(
    ("endpoint", "words"),
    [
        (EndpointSpec(EndpointMode.DNSRR, (ingress(80),)), "can't be used with dnsrr mode"),
        (EndpointSpec(ports=(ingress(8080, 80), ingress(8080, 81))), "duplicate published ports provided: 8080/tcp"),
        (EndpointSpec(ports=(ingress(8080, 80), host(8080, 81))), "duplicate published ports"),
        (EndpointSpec(ports=(ingress(80, 0),)), "target port 0"),
        (EndpointSpec(ports=(ingress(80, 65_536),)), "target port 65536"),
        (EndpointSpec(ports=(ingress(65_536),)), "published port 65536"),
        (EndpointSpec(ports=(ingress(-1),)), "published port -1"),
    ],
)
def test_API_03_invalid_ports_are_refused(endpoint: EndpointSpec, words: str):
    refused(make_spec(endpoint=endpoint), words)


def test_API_03_several_ports_can_have_automatic_numbers():
    automatic = [PortConfig(target_port=target, publish_mode=mode) for target in (80, 81) for mode in PublishMode]
    validate_service_spec(make_spec(ports=automatic))


@pytest.mark.parametrize("protocol", Protocol)
def test_ports_in_host_mode_may_have_any_protocol(protocol: Protocol):
    port = PortConfig(protocol=protocol, target_port=53, published_port=53, publish_mode=PublishMode.HOST)
    validate_service_spec(make_spec(ports=[port]))


def test_unsupported_isolation_and_runtime_are_refused():
    refused(with_container(isolation="hyperv"), "isolation 'hyperv' is not supported: leave it out")
    refused(with_task(runtime="plugin"), "tasks are containers")


def test_specs_that_the_raft_log_cannot_store_are_refused():
    refused(with_container(env=("A=" + "x" * 300_000,)), "has 293KiB, and the limit is 256KiB", ResourceExhausted)
    refused(with_container(stop_grace_period=2**63), "out of range")
    refused(with_container(env=("A=\udcff",)), "out of range")


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"name": "other"}, "its name is always 'default'"),
        ({"heartbeat_period": 99 * MILLISECOND}, "at least 100ms, not 99ms"),
        ({"heartbeat_period": 2 * 3600 * SECOND}, "at most 1h0m0s"),
        ({"node_cert_expiry": 3599 * SECOND}, "at least 1h0m0s, not 59m59s"),
        ({"snapshot_interval": 0}, "at least 1 log entry"),
        ({"keep_old_snapshots": 101}, "at most 100 older snapshots"),
        ({"keep_old_snapshots": -1}, "the number of older snapshots cannot be negative"),
        ({"log_driver": LogDriver(options={"a": "b"})}, "options need the driver's name"),
    ],
)
def test_invalid_cluster_settings_are_refused(changes: dict[str, object], words: str):
    with pytest.raises(InvalidArgument, match=words):
        validate_cluster_spec(replace(ClusterSpec(), **changes))


def test_valid_cluster_settings_are_accepted():
    validate_cluster_spec(ClusterSpec())
    validate_cluster_spec(ClusterSpec(task_history_limit=-1, node_cert_expiry=DAY))


def test_invalid_node_labels_are_refused():
    validate_node_spec(NodeSpec(labels={"a": ""}))
    with pytest.raises(InvalidArgument, match="needs a name"):
        validate_node_spec(NodeSpec(labels={"": "x"}))
    with pytest.raises(ResourceExhausted):
        validate_node_spec(NodeSpec(labels={"a": "x" * 300_000}))


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"hostname": "{{.Task"}, "the hostname: "),
        ({"hostname": "{{.Nope}}"}, "the hostname: can't evaluate field Nope"),
        ({"hostname": "{{.Nope}}", "env": ("A=" + "x" * 20_000,)}, "the hostname: can't evaluate field Nope"),
        ({"env": ("A={{bogus .Task.Name}}",)}, 'the environment variable A: function "bogus" not defined'),
        ({"env": ("A={{.Service.Labels.zone}}",)}, "the environment variable A: .*zone"),
        ({"mounts": (Mount(MountType.VOLUME, source="{{.Node.Nope}}", target="/data"),)}, "the mount at /data: "),
    ],
)
def test_invalid_templates_are_refused(fields: dict[str, object], words: str):
    refused(with_container(**fields), words)


@pytest.mark.parametrize(
    "template",
    [
        "{{.Service.Labels.tier}}-{{.Task.Slot}}.{{slice .Node.Hostname 0 12}}",
        "{{range .Service.Labels}}{{.}}{{end}}{{.Node.Platform.OS}}",
        '{{printf "%200000s" .Task.Name}}{{printf "%200000s" .Task.Name}}{{.Nope}}',
        "{{if 1}}{{end}}" * 1200 + "{{.Nope}}",
    ],
    ids=["fields", "range", "expansion exceeds the budget", "too long to expand"],
)
def test_valid_templates_and_templates_too_large_to_check_are_accepted(template: str):
    spec = with_container(env=(f"A={template}",))
    validate_service_spec(replace(spec, labels={"tier": "front"}))
