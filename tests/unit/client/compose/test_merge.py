"""Merging the services of two files."""

import pytest

from pyswarm.client.compose.load import load


@pytest.mark.parametrize(
    ("earlier", "later", "expected"),
    [
        ("read_only: true", "read_only: false", {"read_only": False}),
        (
            "deploy: {replicas: 3, mode: replicated}",
            "deploy: {replicas: 0}",
            {"deploy": {"replicas": 0, "mode": "replicated"}},
        ),
        ("environment: [A=1, B=1]", "environment: {A: ''}", {"environment": {"A": "", "B": "1"}}),
        ("command: top -b", "command: []", {"command": []}),
        (
            "healthcheck: {test: a, retries: 2}",
            "healthcheck: {test: [CMD, b]}",
            {"healthcheck": {"test": ["CMD", "b"], "retries": 2}},
        ),
        ("cap_add: [A, B]", "cap_add: [C, A]", {"cap_add": ["B", "C", "A"]}),
        (
            "secrets: [a, b]",
            "secrets: [{source: a, target: t}]",
            {"secrets": [{"source": "a"}, {"source": "b"}, {"source": "a", "target": "t"}]},
        ),
        (
            "secrets: [{source: a, target: t}]",
            "secrets: [{source: b, target: /run/secrets/t}]",
            {"secrets": [{"source": "b", "target": "/run/secrets/t"}]},
        ),
        ("env_file: nosuch.env, user: u", "env_file: !reset []", {"user": "u"}),
        ("environment: [A=1, B=1]", "environment: {A: !reset null}", {"environment": {"B": "1"}}),
        ("extra_hosts: {a: 192.0.2.1, b: '[::1]'}", "extra_hosts: {a: !reset null}", {"extra_hosts": ["b:::1"]}),
        (
            "pre_stop: [{command: a}, {command: b}]",
            "pre_stop: [{command: a}]",
            {"pre_stop": [{"command": ["a"]}, {"command": ["b"]}]},
        ),
        ("dns: [a, b]", "dns: a", {"dns": ["a", "b"]}),
        ("dns: [a, b]", "dns: !override c", {"dns": ["c"]}),
        ("tmpfs: [/a, /a]", "tmpfs: '/a:size=1m'", {"tmpfs": ["/a:size=1m"]}),
        ("healthcheck: {test: a}", "healthcheck: {disable: true, retries: }", {"healthcheck": {"disable": True}}),
        ("networks: {a: {aliases: [x]}}", "networks: {a: }", {"networks": {"a": {"aliases": ["x"]}}}),
        ("networks: [a]", "networks: {b: {aliases: [x]}}", {"networks": {"a": {}, "b": {"aliases": ["x"]}}}),
        (
            "ulimits: {nofile: 5}",
            "ulimits: {nofile: {soft: 1, hard: 2}}",
            {"ulimits": {"nofile": {"soft": 1, "hard": 2}}},
        ),
        (
            "logging: {driver: json-file, options: {max-size: 1m}}",
            "logging: {options: {max-file: '2'}}",
            {"logging": {"driver": "json-file", "options": {"max-size": "1m", "max-file": "2"}}},
        ),
        (
            "logging: {driver: json-file, options: {max-size: 1m}}",
            "logging: {driver: local}",
            {"logging": {"driver": "local"}},
        ),
    ],
)
def test_values_of_later_files_replace_or_extend_earlier_ones(tmp_path, earlier, later, expected):
    for name, content in (("a.yml", earlier), ("b.yml", later)):
        (tmp_path / name).write_text(f"services: {{web: {{{content}}}}}")
    assert load([str(tmp_path / "a.yml"), str(tmp_path / "b.yml")], {}).services["web"] == expected


def test_port_replaces_only_a_port_with_the_same_published_number_and_protocol(tmp_path):
    """This differs from Docker's command, which would keep only one port published as 53, whatever the protocol."""
    (tmp_path / "a.yml").write_text("services: {dns: {ports: ['53:53/tcp', '53:53/udp', '80', '81']}}")
    (tmp_path / "b.yml").write_text("services: {dns: {ports: ['53:5353/udp']}}")
    ports = load([str(tmp_path / "a.yml"), str(tmp_path / "b.yml")], {}).services["dns"]["ports"]
    assert [(port["target"], port["protocol"]) for port in ports] == [
        (53, "tcp"),
        (80, "tcp"),
        (81, "tcp"),
        (5353, "udp"),
    ]
