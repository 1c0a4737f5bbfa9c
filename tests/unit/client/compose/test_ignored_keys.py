"""A key is ignored only if that can neither widen access nor hide data. Otherwise it is honoured or refused."""

import re

import pytest

from pyswarm.client.compose.keys import rows
from pyswarm.client.compose.load import load
from pyswarm.client.compose.networks import HARMLESS_BRIDGE_OPTIONS
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import IGNORED_PATHS
from tests.support.compose_files import convert, error_of

BRIDGE = "com.docker.network.bridge."
HARMLESS = {
    "it only names or numbers something": """
        services.*.external_links services.*.mac_address services.*.networks.*.interface_name
        services.*.networks.*.link_local_ips services.*.networks.*.mac_address services.*.networks.*.ipv4_address
        services.*.networks.*.ipv6_address services.*.ports.app_protocol services.*.extra_hosts networks.*.ipam.options
        com.docker.network.bridge.name com.docker.network.container_iface_prefix
    """,
    "every network that is not internal has the same way out, through the node": """
        services.*.networks.*.priority services.*.networks.*.gw_priority
    """,
    "the task or build gets less without it": """
        services.*.ipc services.*.volumes.bind.recursive services.*.build.secrets.uid services.*.build.secrets.gid
        services.*.build.secrets.mode com.docker.network.bridge.trusted_host_interfaces com.docker.network.enable_ipv6
    """,
    "it only concerns timing, tuning, output or the results of builds": """
        services.*.attach services.*.depends_on.*.restart services.*.develop services.*.mem_swappiness
        services.*.oom_kill_disable services.*.build.cache_to services.*.build.provenance services.*.build.sbom
        services.*.build.tags
    """,
    "Compose on Linux does not use it either": """
        services.*.cgroupns_mode services.*.cpu_count services.*.cpu_percent services.*.credential_spec
        services.*.build.isolation com.docker.network.bridge.default_bridge
    """,
    "it describes something that is new and empty, exists already, or is refused when it is used": """
        services.*.volumes.volume secrets.*.external configs.*.external secrets.*.driver_opts models
    """,
    "its harmful values are refused, as the tests below show": """
        services.*.network_mode services.*.userns_mode services.*.links services.*.volumes services.*.volumes_from
        services.*.volumes.volume.labels networks.*.driver_opts networks.*.external
    """,
}
"""The reasons for which keys and options may be ignored."""


def file_with(keys: str, rest: str = "") -> str:
    others = "db: {image: x, volumes: [/rows, '/a:/a']}, plain: {image: x}"
    return f"services: {{web: {{image: x, {keys}}}, {others}}}\n{rest}"


def with_option(option: str, driver: str = "") -> str:
    return f"networks: {{default: {{driver: '{driver}', driver_opts: {{{option}}}}}}}"


def test_each_ignored_key_has_a_reason_why_that_is_harmless() -> None:
    described = {path for path, row in rows().items() if re.search("[Ii]gnored|no effect", row.description)}
    ignored = {*described, *IGNORED_PATHS, *HARMLESS_BRIDGE_OPTIONS}
    reviewed = {path for paths in HARMLESS.values() for path in paths.split()}
    assert ignored - reviewed == set(), "honour or refuse the key, unless a reason in HARMLESS holds for it"


@pytest.mark.parametrize(
    ("keys", "refused"),
    [
        ("network_mode: 'container:vpn'", "network_mode"),
        ("network_mode: a-future-mode", "network_mode"),
        ("network_mode: bridge", "network_mode"),
        ("network_mode: host, networks: [default]", "networks"),
        ("network_mode: host, ports: ['127.0.0.1:80:80']", "ports[0]"),
        ("network_mode: 'service:db', networks: [inner]", "networks"),
        ("network_mode: 'service:db', scale: 0", "scale"),
        ("userns_mode: auto", "userns_mode"),
        ("links: ['plain:db']", "links"),
        ("ports: ['80:80'], x-route: {host: a.test, password: users}", "x-route"),
        ("ports: ['80:80'], deploy: {x-routes: [{host: a.test, allow: 10.0.0.0/8}]}", "deploy.x-routes"),
        ("volumes_from: ['container:db']", "volumes_from"),
        ("volumes_from: [db], restart: 'no'", "volumes_from"),
        ("volumes_from: [plain], restart: 'no'", "volumes_from"),
        ("volumes: ['/a:/a:r0']", "volumes[0]"),
        ("volumes: ['/a:/a:O']", "volumes[0]"),
        ("volumes: [{type: bind, source: /a, target: /a, volume: {subpath: public}}]", "volumes[0]"),
        ("labels: [pyswarm.volume.standby=1h]", "labels"),
        ("deploy: {labels: [pyswarm.volume.standby=1h]}", "deploy.labels"),
        (
            "volumes: [{type: volume, source: v, target: /a, volume: {labels: [pyswarm.volume.standby=1h]}}]",
            "volumes[0].volume.labels",
        ),
    ],
)
def test_key_that_protects_or_shares_data_is_refused_if_it_cannot_take_effect(keys: str, refused: str) -> None:
    error = error_of(file_with(keys, "networks: {inner: {internal: true}}\nvolumes: {v: }"))
    assert f":1: services.web.{refused}" in error


@pytest.mark.parametrize("keys", ["security_opt: ['seccomp=missing.json']", "runtime: 'run sc'", "tmpfs: ['a:exec']"])
def test_invalid_restriction_is_refused_also_in_a_file_for_docker_stack(keys: str) -> None:
    assert f":1: services.web.{keys.partition(':')[0]}" in error_of(file_with(keys, "version: '3.8'"))


@pytest.mark.parametrize(
    ("option", "driver"),
    [
        (f"{BRIDGE}enable_icc: 'false'", ""),
        (f"{BRIDGE}enable_icc: 'false'", "overlay"),
        (f"{BRIDGE}enable_ip_masquerade: 0", "bridge"),
        (f"{BRIDGE}gateway_mode_ipv4: isolated", ""),
        (f"{BRIDGE}a_future_option: 'true'", ""),
        ("com.docker.network.host_ipv4: 10.8.0.2", "bridge"),
    ],
)
def test_bridge_option_is_refused_unless_it_is_known_to_be_harmless(option: str, driver: str) -> None:
    error = error_of(file_with("tty: true", with_option(option, driver)))
    assert f":2: networks.default.driver_opts.{option.partition(':')[0]}" in error


@pytest.mark.parametrize(
    "text",
    [
        file_with("tty: true", with_option(f"{BRIDGE}enable_icc: 'true', {BRIDGE}enable_ip_masquerade: 1")),
        file_with("network_mode: bridge, networks: [default]"),
        file_with("network_mode: host, ports: ['80:80', '0.0.0.0:81:81']"),
        file_with("network_mode: 'service:db', networks: [default]"),
        file_with("volumes: ['/a:/a:exec,cached']"),
        "services: {a: {image: x, network_mode: bridge}, b: {image: x, network_mode: bridge}}",
    ],
)
def test_harmless_value_is_accepted(text: str) -> None:
    convert(text)


@pytest.mark.parametrize(("binding", "address"), [("127.0.0.1", "127.0.0.1"), ("0.0.0.0", None)])
def test_host_binding_is_the_address_of_ports_without_one(binding: str, address: str | None) -> None:
    text = file_with("ports: ['80:80', '192.0.2.7:81:81']", with_option(f"{BRIDGE}host_binding_ipv4: {binding}"))
    convert(text)
    ports = service_body(load(["-"], {}, text), "s", "web")["EndpointSpec"]["Ports"]
    assert [port.get("HostIP") for port in ports] == [address, "192.0.2.7"]


def test_port_needs_an_address_if_its_networks_have_different_host_bindings() -> None:
    one, other = (f"{{driver_opts: {{{BRIDGE}host_binding_ipv4: 127.0.0.{number}}}}}" for number in (1, 2))
    networks = f"networks: {{a: {one}, b: {other}}}"
    assert ":1: services.web.ports" in error_of(file_with("networks: [a, b], ports: ['80:80']", networks))
    convert(file_with("networks: [a, b], ports: ['127.0.0.1:80:80']", networks))
