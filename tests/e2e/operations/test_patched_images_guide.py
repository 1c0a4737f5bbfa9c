"""Follows docs/guides/patched-images.md with a registry in which the tags move."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.operations.reader import reader_of
from tests.support.guides import Reader
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.host_registry import HostRegistry, registry_on
from tests.support.lab.stored_images import layer_of, runnable
from tests.support.manual import DOCS, read_steps
from tests.support.servers.pebble import PROGRAMS

pytestmark = [
    pytest.mark.lab,
    pytest.mark.nightly,
    pytest.mark.programs("docker-registry", "sshd", *PROGRAMS),
    pytest.mark.timeout(1200),
]

JOB = read_steps((DOCS / "guides/patched-images.md").read_text())[0].text
TAGS = {"web": ("base", "1"), "proxy": ("proxy", "1"), "db": ("postgres", "17")}
"""The image of each service; for `web`, its base image."""
SHOP = """
x-server: &server
  init: true
  command: [/bin/sh, -c, "! grep broken /patch && exec /bin/sleep 9999"]
services:
  web:
    <<: *server
    build: .
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {build: ., command: /bin/true}
  proxy: {<<: *server, image: "127.0.0.1:5000/proxy:1"}
  db: {<<: *server, image: "127.0.0.1:5000/postgres:17", volumes: ["data:/data"]}
volumes:
  data:
"""


class Shop:
    def __init__(self, hosts: Cluster, reader: Reader, registry: HostRegistry) -> None:
        self.reader = reader
        self._hosts = hosts
        self._registry = registry

    def publish(self, patch: str, *services: str) -> None:
        """Move the tags of these services to images that have `patch` in the file /patch."""
        for service in services:
            self._registry.push(*TAGS[service], runnable(layer_of("patch", patch.encode())))

    def patches(self) -> dict[str, str]:
        return {service: self.reader.do(f"pyswarm exec shop_{service} /bin/cat /patch") for service in TAGS}

    def task_ids(self) -> set[str]:
        return {task["ID"] for service in (*TAGS, "migrate") for task in self._hosts.tasks(f"shop_{service}")}


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    with new_hosts(managers=1, workers=0) as hosts:
        hosts.form()
        with (
            registry_on(hosts.host("m1"), tmp_path / "registry") as registry,
            reader_of(hosts, tmp_path, SHOP) as reader,
        ):
            (reader.shop / "Dockerfile").write_text("FROM 127.0.0.1:5000/base:1\nCOPY version /\nRUN date >/built\n")
            shop = Shop(hosts, reader, registry)
            shop.publish("old", *TAGS)
            hosts.host("m1").run("docker", "pull", "127.0.0.1:5000/base:1")  # a copy that --pull must not use
            reader.do("pyswarm deploy")
            yield shop


def test_guide_works_as_written(shop: Shop) -> None:
    follow = partial(shop.reader.follow, "patched-images", {})

    shop.publish("new", "web")
    shop.reader.do("pyswarm deploy")
    assert shop.patches()["web"] == "old", "a plain deployment ignores base images"

    shop.publish("new", "proxy")
    follow(("The commands",))
    assert shop.patches() == {"web": "new", "proxy": "new", "db": "old"}

    tasks = shop.task_ids()
    follow(("When nothing has moved",))
    shop.publish("new", "db")
    shop.reader.do(JOB, exit_code=2)
    assert shop.task_ids() == tasks

    follow(("Databases",))
    assert shop.patches() == dict.fromkeys(TAGS, "new")

    shop.publish("broken", "web")
    shop.reader.do(JOB, exit_code=1)
    assert shop.patches() == dict.fromkeys(TAGS, "new")
