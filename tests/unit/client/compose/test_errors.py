"""Errors in compose files name the file, the line, the key and what to write instead."""

import pytest

from pyswarm.client.compose.load import load
from tests.support.compose_files import error_of


@pytest.mark.parametrize(
    ("service", "message"),
    [
        ("enviroment: {A: b}", "web.enviroment: unknown key; did you mean environment?"),
        ("routes: [a.test]", "web.routes: unknown key; did you mean x-routes?"),
        ("canary: {steps: [10]}", "web.canary: unknown key; did you mean x-canary?"),
        ("colour: red", "web.colour: unknown key"),
        ("ports: 80", "web.ports: must be a list, not 80"),
        ("ports: ['80:80', '80:http']", "web.ports[1]: invalid port 'http': write it like 8080:80"),
        ("ports: ['1.2.3:80:80']", "web.ports[0]: invalid host address '1.2.3': write an IP address"),
        ("ports: ['8091:80:tcp']", "web.ports[0]: invalid port '8091:80:tcp': write it like 8091:80/tcp"),
        ("ports: [{target: 80, publised: 80}]", "web.ports[0].publised: unknown key; did you mean published?"),
        ("ports: [{published: 80}]", "web.ports[0]: the key target is missing: it is the port in the container"),
        ("volumes: ['a:b:c:d']", "web.volumes[0]: invalid volume 'a:b:c:d': write it like data:/var/lib/data"),
        ("volumes: ['data:/data']", "web.volumes[0].source: undefined volume 'data': add it to the section `volumes`"),
        ("networks: back", "web.networks: must be a list or a mapping, not 'back'"),
        ("networks: [back]", "web.networks: undefined network 'back': add it to the section `networks`"),
        ("configs: [site]", "web.configs[0]: undefined config 'site': add it to the section `configs`"),
        ("depends_on: db", "web.depends_on: must be a list or a mapping, not 'db'"),
        ("devices: [{sorce: x}]", "web.devices[0].sorce: unknown key; did you mean source?"),
        ("environment: [A: b]", "web.environment[0]: must be text, not a mapping"),
        ("command: echo 'a", "web.command: cannot split the text into words: a closing quote is missing"),
        ("healthcheck: {interval: 10 s}", "web.healthcheck.interval: invalid duration '10 s': write it like 1h30m"),
        ("deploy: {replicas: two}", "web.deploy.replicas: must be a whole number, not 'two'"),
        ("deploy: {replicas: $NOT_SET}", "web.deploy.replicas: must be a whole number, not ''"),
        ("deploy: {mode: gobal}", "web.deploy.mode: must be replicated, global, replicated-job or global-job"),
        ("deploy: {mode: global, replicas: 2}", "replicas: a service with the mode global has one task on each node"),
        ("deploy: {resources: {limits: {cpu: 1}}}", "web.deploy.resources.limits.cpu: unknown key; did you mean cpus?"),
        ("deploy: {resources: {limits: {memory: 1 pound}}}", "limits.memory: invalid size '1 pound': write it like"),
        ("restart: sometimes", "web.restart: must be no, always, unless-stopped or on-failure, not 'sometimes'"),
        ("pull_policy: not always", "web.pull_policy: invalid value 'not always'"),
        ("env_file: nosuch.env", "web.env_file: cannot read"),
        ("tty: perhaps", "web.tty: must be true or false, not 'perhaps'"),
        ("provider: {type: a}", "web.provider: not possible here: only containers run in a cluster"),
    ],
)
def test_error_in_a_service_names_the_key_and_the_remedy(service, message):
    found = error_of(f"services:\n  web:\n    image: x\n    {service}\n")
    assert found.startswith("standard input:4: services.web.")
    assert message in found


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("version: '3'\nservice: {}", "standard input:2: service: unknown key; did you mean services?"),
        ("web: {image: x}", "standard input:1: web: unknown key; a service belongs below `services:`"),
        ("services: {web: {image: x, network_mode: none, ports: [80]}}", "web.ports: a service with `network_mode"),
        ("services: [web]", "standard input:1: services: must be a mapping, not a list"),
        ("services: {web: }", "standard input:1: services.web: must be a mapping, not empty"),
        ("services: {'a b': {image: x}}", "services.a b: the name may only have letters, digits, `.`, `_` and `-`"),
        ("services: {web: {command: top}}", "services.web: the service has no image: add `image:`"),
        (
            "services: {web: {image: x, networks: [bakc]}}\nnetworks: {back: }",
            "services.web.networks: undefined network 'bakc': did you mean back?",
        ),
        (
            "services: {web: {image: x, networks: [n]}}\nnetworks: {n: {external: true, name: none}}",
            "services.web.networks: to isolate the service, use `network_mode: none`",
        ),
        ("configs:\n  a:\n    name: b", "standard input:3: configs.a: the data is missing: add `file:`"),
    ],
)
def test_error_in_the_structure_names_the_key_and_the_remedy(text, message):
    assert message in error_of(text)


@pytest.mark.parametrize("image", ["Busy box", "busybox:$NOT_SET", "docker.io/library/UPPER"])
def test_error_for_a_malformed_image_shows_the_line_number(image):
    image_in_message = image.replace("$NOT_SET", "")
    message = f"standard input:3: services.web.image: invalid image {image_in_message!r}: write it like nginx:1.27"
    assert error_of(f"services:\n  web:\n    image: {image}\n").startswith(message)


def test_long_list_of_mappings_is_checked_quickly():
    ports = "".join(f"\n    - {{target: {number}}}" for number in range(1, 5000))
    assert len(load(["-"], {}, f"services:\n  web:\n    image: x\n    ports:{ports}").services["web"]["ports"]) == 4999
