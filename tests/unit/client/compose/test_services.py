"""Tests the service settings that tests/api/stacks/test_files.py does not test.

Most of these settings are ignored or refused by `docker stack deploy`.
"""

import pytest

from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check


def secret(mode: int) -> dict[str, object]:
    return {"SecretName": "a", "File": {"Name": "a", "UID": "0", "GID": "0", "Mode": mode}}


def body_of(service: str, rest: str = "secrets: {a: {external: true}}"):
    stack = load(["-"], {"MODE": "400"}, f"services: {{web: {{image: x, {service}}}}}\n{rest}")
    return service_body(stack, "s", "web"), "".join(check(stack))


@pytest.mark.parametrize(
    ("service", "path", "value"),
    [
        ("restart: 'no'", "TaskTemplate.RestartPolicy", {"Condition": "none"}),
        ("restart: always:5", "TaskTemplate.RestartPolicy", {"Condition": "any"}),
        ("restart: unless-stopped", "TaskTemplate.RestartPolicy", {"Condition": "any"}),
        ("group_add: [video, 44]", "TaskTemplate.ContainerSpec.Groups", ["video", "44"]),
        ("scale: 3", "Mode.Replicated.Replicas", 3),
        (
            "deploy: {mode: replicated-job, replicas: 2}",
            "Mode",
            {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 2}},
        ),
        ("deploy: {mode: global-job}", "Mode", {"GlobalJob": {}}),
        ("cpus: 0.5, mem_limit: 64m", "TaskTemplate.Resources.Limits", {"NanoCPUs": 5 * 10**8, "MemoryBytes": 2**26}),
        ("deploy: {resources: {limits: {cpus: 1.5}}}", "TaskTemplate.Resources.Limits", {"NanoCPUs": 15 * 10**8}),
        ("secrets: [{source: a, mode: '0440'}]", "TaskTemplate.ContainerSpec.Secrets", [secret(0o440)]),
        ("secrets: [{source: a, mode: '$MODE'}]", "TaskTemplate.ContainerSpec.Secrets", [secret(0o400)]),
        ("network_mode: host", "TaskTemplate.Networks", [{"Target": "host"}]),
        ("oom_score_adj: -5", "TaskTemplate.ContainerSpec.OomScoreAdj", -5),
        (
            "tmpfs: ['/tmp:size=64m,mode=1777,rw']",
            "TaskTemplate.ContainerSpec.Mounts",
            [{"Type": "tmpfs", "Source": "", "Target": "/tmp", "TmpfsOptions": {"SizeBytes": 2**26, "Mode": 0o1777}}],
        ),
    ],
)
def test_settings_take_effect_without_a_warning(service, path, value):
    found, warnings = body_of(service)
    for key in path.split("."):
        found = found[key]
    assert (found, warnings) == (value, "")


@pytest.mark.parametrize(
    ("service", "warning"),
    [
        (
            "network_mode: host, ports: ['80:80']",
            "services.web.ports: ignored, because the service uses the nodes' own network",
        ),
        ("extra_hosts: [CAP_CHOWN]", "services.web.extra_hosts: 'CAP_CHOWN' is ignored: write it like name:192.0.2.1"),
        ("network_mode: bridge", "services.web.network_mode: ignored"),
        ("build: {sbom: true}", "services.web.build.sbom: ignored, because the cluster stores no attestations"),
    ],
)
def test_values_without_effect_give_a_warning(service, warning):
    found, warnings = body_of(service)
    assert warning in warnings
    assert not found["EndpointSpec"].get("Ports")
    assert {"Hosts", "Mounts"}.isdisjoint(found["TaskTemplate"]["ContainerSpec"])


def test_ports_are_ignored_on_an_external_network_named_host():
    found, warnings = body_of("networks: [n], ports: ['80:80']", "networks: {n: {external: true, name: host}}")
    assert "services.web.ports: ignored" in warnings
    assert not found["EndpointSpec"].get("Ports")


@pytest.mark.parametrize(
    ("service", "rest", "warning"),
    [
        ("mac_address: x", "", ":1: services.web.mac_address: ignored, because"),
        ("networks: {default: {priority: 5}}", "", ":1: services.web.networks.default.priority: ignored, because"),
        ("networks: {default: {gw_priority: 5}}", "", "services.web.networks.default.gw_priority: ignored"),
        ("networks: [default], network_mode: none", "", "services.web.networks: ignored"),
        ("volumes: [{type: bind, source: /a, target: /a, bind: {recursive: writable}}]", "", "recursive: ignored"),
        (
            "volumes: [{type: volume, target: /a, read_only: true, volume: {nocopy: true}}]",
            "",
            "volume.nocopy: ignored",
        ),
        (
            "volumes: [{type: volume, source: v, target: /a, volume: {labels: {a: b}}}]",
            "volumes: {v: }",
            "volume.labels: ignored",
        ),
        ("tty: true", "networks: {default: {ipam: {options: {a: b}}}}", ":2: networks.default.ipam.options: ignored"),
        ("tty: true", "networks: {n: {external: true, name: m, attachable: true}}", "n.attachable: ignored, because"),
        ("tty: true", "secrets: {a: {name: a, driver_opts: {a: b}}}", "secrets.a.driver_opts: ignored"),
        ("tty: true", "models: {a: {model: b}}", ":2: models: ignored"),
    ],
)
def test_each_dropped_key_gives_one_warning(service, rest, warning):
    stack = load(["-"], {}, f"services: {{web: {{image: x, {service}}}}}\n{rest}")
    (found,) = (*stack.warnings, *check(stack))
    assert warning in found
