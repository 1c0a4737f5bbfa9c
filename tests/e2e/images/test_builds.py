"""A laptop without Docker deploys a folder with `build:` through SSH, and later only changes travel."""

import os
import shutil
from pathlib import Path

import pytest

from benchmarks.images import traffic
from tests.support.lab.cluster import fetch, new_hosts
from tests.support.lab.images import EXAMPLES
from tests.support.system.ssh import Laptop

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
MEGABYTE = 1_000_000
DOCKERFILE = 'FROM busybox\nCOPY large /large\nCOPY www /www\nCMD ["httpd", "-f", "-p", "80", "-h", "/www"]\n'


def test_change_of_the_last_megabyte_sends_under_two_and_an_unchanged_folder_restarts_nothing(tmp_path: Path):
    laptop, project = Laptop(tmp_path), shutil.copytree(EXAMPLES / "hello", tmp_path / "project")
    (project / "Dockerfile").write_text(DOCKERFILE)
    (project / ".dockerignore").unlink()
    (project / "large").write_bytes(os.urandom(199 * MEGABYTE))
    (project / "www/last").write_bytes(os.urandom(MEGABYTE))

    def deploy(url: str) -> str:
        arguments = ("-H", url, "stack", "deploy", "--detach=false", "-c", "compose.yml", "hello")
        return laptop.pyswarm(*arguments, cwd=project, environment={"DOCKER_HOST": f"unix://{tmp_path}/none"}).stdout

    with new_hosts(managers=2, workers=1, on_disk=True) as cluster:
        cluster.form()
        with laptop.sshd(cluster.host("m1")) as m1, laptop.sshd(cluster.host("m2")) as m2:
            assert "Building hello_web on m1" in deploy(m1.url)
            assert len({task["NodeID"] for task in cluster.running("hello_web")}) == 3
            assert {fetch(host.address, 8080) for host in cluster.hosts} == {"<h1>Hello from pyswarm</h1>"}

            (project / "www/last").write_bytes(os.urandom(MEGABYTE))
            (project / "www/index.html").write_text("changed")
            before = [traffic(host)[0] for host in cluster.hosts]
            deploy(m1.url)
            received = [traffic(host)[0] - earlier for host, earlier in zip(cluster.hosts, before, strict=True)]
            assert all(MEGABYTE < size < 2 * MEGABYTE for size in received), received
            assert fetch(cluster.host("w1").address, 8080) == "changed"

            tasks = {task["ID"] for task in cluster.running("hello_web")}
            assert "Building" not in deploy(m2.url), "m2 has no build cache"
            assert {task["ID"] for task in cluster.running("hello_web")} == tasks

            cluster.pyswarm("m2", "stack", "rollback", "hello")
            assert fetch(cluster.host("w1").address, 8080) == "<h1>Hello from pyswarm</h1>"
