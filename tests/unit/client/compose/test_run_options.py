"""The keys of a service that are options of `docker run`, from the file to the engine's configuration."""

from pathlib import Path
from typing import Any

import pytest

from core.errors import InvalidArgument
from core.model import Task
from manager.validation import validate_service_spec
from pyswarm.client.compose.implied_mounts import with_implied_mounts
from pyswarm.client.compose.load import Stack, load
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check
from pyswarm.common.rights import gained_rights
from pyswarm.daemon.wire.service import read_service_spec
from worker.executor.docker.config import container_config


def stack_of(keys: str, others: str = "") -> Stack:
    return load(["-"], {}, f"services: {{web: {{image: x, {keys}}}, {others}}}\nvolumes: {{data: {{}}}}")


def body_of(keys: str, others: str = "") -> Any:
    return service_body(with_implied_mounts(stack_of(keys, others)), "s", "web")


def config_of(body: Any) -> Any:
    spec = read_service_spec(body)
    validate_service_spec(spec)
    return container_config(Task(spec=spec.task), "c", "n", (1, 45))


def gpus(count: int, *capabilities: str, driver: str = "", ids: tuple[str, ...] = (), **options: str) -> Any:
    fields = {"Driver": driver, "Count": count, "DeviceIDs": list(ids), "Options": options}
    return {"DeviceRequests": [{**fields, "Capabilities": [[*capabilities, "gpu"]]}]}


def device(source: str, target: str, permissions: str) -> Any:
    return {"PathOnHost": source, "PathInContainer": target, "CgroupPermissions": permissions}


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("privileged: 'true', shm_size: 1gb", {"Privileged": True, "ShmSize": 1 << 30}),
        ("privileged: false, platform: '', pid: null, cpu_quota: -1, pids_limit: -1, mem_swappiness: 0", {}),
        (
            "devices: [/dev/a, '/dev/b:/dev/c:r', {source: /dev/d}]",
            {
                "Devices": [
                    device("/dev/a", "/dev/a", "rwm"),
                    device("/dev/b", "/dev/c", "r"),
                    device(*["/dev/d"] * 2, "rwm"),
                ]
            },
        ),
        ("devices: [a.com/gpu=all]", {"DeviceRequests": [{"Driver": "cdi", "DeviceIDs": ["a.com/gpu=all"]}]}),
        ("gpus: all", gpus(-1)),
        (
            "gpus: [{driver: nvidia, count: 2, capabilities: [compute, utility], options: {a: b, c: 'd,e'}}]",
            gpus(2, "compute", "utility", driver="nvidia", a="b", c="d,e"),
        ),
        ("deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}", gpus(-1)),
        (
            "deploy: {resources: {reservations: {devices: [{capabilities: [gpu], device_ids: ['0', '3']}]}}}",
            gpus(0, ids=("0", "3")),
        ),
        (
            "security_opt: ['label:type:a', 'seccomp:unconfined', systempaths=unconfined, no-new-privileges]",
            {
                "SecurityOpt": ["no-new-privileges=true", "label=type:a", "seccomp=unconfined"],
                "MaskedPaths": [],
                "ReadonlyPaths": [],
            },
        ),
        ("tmpfs: ['/a:exec', '/b:size=50%,uid=7']", {"Tmpfs": {"/a": "exec", "/b": "size=50%,uid=7"}}),
        ("volumes: ['/a:/b:ro,Z']", {"Binds": ["/a:/b:ro,Z"]}),
        ("mem_limit: 64m, memswap_limit: 1g", {"Memory": 64 << 20, "MemorySwap": 1 << 30}),
        ("memswap_limit: -1", {"MemorySwap": -1}),
        ("cpu_rt_period: 1s, cpu_rt_runtime: 900", {"CpuRealtimePeriod": 10**6, "CpuRealtimeRuntime": 900}),
        ("annotations: [a=b=c], storage_opt: {size: 1G}", {"Annotations": {"a": "b=c"}, "StorageOpt": {"size": "1G"}}),
        (
            "blkio_config: {weight: 20, weight_device: [{path: /a, weight: 30}],"
            " device_read_bps: [{path: /b, rate: 1k}]}",
            {
                "BlkioWeight": 20,
                "BlkioWeightDevice": [{"Path": "/a", "Weight": 30}],
                "BlkioDeviceReadBps": [{"Path": "/b", "Rate": 1024}],
            },
        ),
    ],
)
def test_engine_gets_what_compose_would_send(keys: str, expected: Any):
    config = config_of(body_of(keys))["HostConfig"]
    assert {key: value for key, value in config.items() if key != "NetworkMode"} == expected
    assert not list(check(stack_of(keys)))


@pytest.mark.parametrize(
    ("keys", "entrypoint"), [("entrypoint: []", []), ("entrypoint: ''", []), ("command: []", None)]
)
def test_empty_entrypoint_clears_that_of_the_image(keys: str, entrypoint: Any):
    assert config_of(body_of(keys)).get("Entrypoint") == entrypoint


@pytest.mark.parametrize(
    ("keys", "policy"),
    [
        ("pull_policy: missing", None),
        ("pull_policy: never", "never"),
        ("pull_policy: weekly", "every_1w"),
        ("pull_policy: refresh, pull_refresh_after: 1d12h", "every_1d12h"),
    ],
)
def test_pull_policies(keys: str, policy: str | None):
    assert body_of(keys)["TaskTemplate"]["ContainerSpec"].get("RunOptions", {}).get("PullPolicy") == policy


def test_seccomp_profile_is_read_from_the_project(tmp_path: Path):
    (tmp_path / "compose.yml").write_text("services: {web: {image: x, security_opt: ['seccomp:./profile.json']}}")
    stack = load([str(tmp_path / "compose.yml")], {})
    with pytest.raises(InvalidArgument, match=r"compose.yml:1: services.web.security_opt: cannot read the seccomp"):
        service_body(stack, "s", "web")
    (tmp_path / "profile.json").write_text("password")
    with pytest.raises(InvalidArgument, match=r"profile.json is not a JSON object$"):
        service_body(stack, "s", "web")
    (tmp_path / "profile.json").write_text('{\n  "a": 1\n}')
    body = service_body(stack, "s", "web")
    assert config_of(body)["HostConfig"]["SecurityOpt"] == ['seccomp={"a":1}']
    assert gained_rights(None, body) == ["security_opt: seccomp=(a profile of 7 bytes)"]
    (tmp_path / "profile.json").write_text('{"a": 2}')
    assert gained_rights(body, service_body(stack, "s", "web"))


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ("devices: [ttyUSB0]", "services.web.devices: invalid value 'ttyUSB0' for devices: write it like /dev/"),
        ("security_opt: [a]", "services.web.security_opt: invalid value 'a'"),
        ("gpus: [{count: 1, device_ids: [a]}]", "services.web.gpus: .* has a count and devices"),
        ("blkio_config: {weight: 5}", "services.web.blkio_config: blkio_weight must be from 10 to 1000, not 5"),
        ("post_start: [{command: []}]", "a hook needs a command"),
        ("memswap_limit: 1g", "set a memory limit"),
        ("cpus: 1, cpu_quota: 5000", "give either the limit or these two"),
        ("uts: host, hostname: a", "remove the hostname"),
        ("tmpfs: ['/a/:exec'], volumes: ['/a:/a']", "duplicate mount point: /a"),
        ("volumes_from: [wep]", "undefined service 'wep': did you mean web?"),
        ("volumes_from: [web]", "web takes its volumes from itself"),
    ],
)
def test_mistakes_are_refused(keys: str, error: str):
    with pytest.raises(InvalidArgument, match=error):
        config_of(body_of(keys))


def test_invalid_value_in_a_file_for_docker_stack_is_ignored_with_a_warning():
    stack = load(["-"], {}, "version: '3.8'\nservices: {web: {image: x, device_cgroup_rules: [a, 'c 1:3 r']}}")
    container = service_body(stack, "s", "web")["TaskTemplate"]["ContainerSpec"]
    assert container["RunOptions"] == {"DeviceCgroupRules": ["c 1:3 r"]}
    assert "services.web.device_cgroup_rules: a value is ignored: invalid value 'a'" in "".join(check(stack))


@pytest.mark.parametrize("keys", ["pid: 'container:db'", "ipc: 'container:a'"])
def test_namespace_of_another_container_is_ignored_with_a_warning(keys: str):
    assert "RunOptions" not in body_of(keys)["TaskTemplate"]["ContainerSpec"]
    assert f"services.web.{keys.partition(':')[0]}: ignored, because" in "".join(check(stack_of(keys)))


def test_volumes_from_and_use_api_socket_become_mounts():
    others = "a: {image: x, volumes_from: [b]}, b: {image: x, volumes: ['data:/data', '/b:/b']}"
    keys = "volumes_from: ['a:ro'], volumes: ['/own:/b'], use_api_socket: true"
    mounts = body_of(keys, others)["TaskTemplate"]["ContainerSpec"]["Mounts"]
    assert [(mount["Source"], mount["Target"], "ReadOnly" in mount) for mount in mounts] == [
        ("s_data", "/data", True),
        ("/own", "/b", False),
        ("/var/run/docker.sock", "/var/run/docker.sock", False),
    ]
    warnings = "".join(check(stack_of(keys, others)))
    assert "services.web.volumes_from: shares only" in warnings


def test_only_options_that_weaken_the_isolation_are_rights():
    harmless = "ipc: private, runtime: runc, shm_size: 1g, security_opt: [no-new-privileges], pre_stop: [{command: a}]"
    assert gained_rights(None, body_of(harmless)) == []
    before = body_of("devices: [/dev/a], privileged: true")
    after = body_of(
        "devices: [/dev/a, /dev/b], privileged: true, pid: host, pre_stop: [{command: a, privileged: true}]"
    )
    assert gained_rights(before, after) == ["devices: /dev/b:/dev/b:rwm", "pid: host", "pre_stop: a (privileged)"]
    assert gained_rights(after, before) == []
