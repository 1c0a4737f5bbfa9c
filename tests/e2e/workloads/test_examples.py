"""The blog's dump restores its database, and examples/sidecar serves what its sidecars write."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, fetch, ignoring_errors, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

CLIENT = "mariadb --host=mysql --user=wordpress wordpress"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    build_images("mariadb")
    with new_hosts(managers=1, workers=0) as hosts:
        load_images(hosts, {"m1": ["mariadb"]})
        hosts.form()
        yield hosts


def run_job(cluster: Cluster, name: str, command: str) -> str:
    """Run a shell command beside the blog's database until it succeeds, and return its output."""
    flags = ("--mode=replicated-job", "--network=blog_default", "--mount=src=blog_dumps,dst=/dumps", "--entrypoint=sh")
    flags += ("--no-resolve-image", "--env=MYSQL_PWD=wordpress", f"--name={name}")
    cluster.pyswarm("m1", "service", "create", *flags, "mariadb", "-c", command)
    return cluster.pyswarm("m1", "service", "logs", "--raw", name)


def test_dump_restores_a_dropped_table(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "alone.yml").write_text("services: {wordpress: !reset null}")
    files = (f"-c={EXAMPLES / 'blog/docker-compose.yml'}", f"-c={tmp_path / 'alone.yml'}")
    output = cluster.pyswarm("m1", "stack", "deploy", "--detach=false", "--resolve-image=never", *files, "blog")
    assert "Next runs of blog_dump" in output
    run_job(cluster, "write", f"{CLIENT} -e \"CREATE TABLE posts AS SELECT 'first post'\"")
    cluster.pyswarm("m1", "service", "update", "--force", "blog_dump")
    wait_for("the dump is complete", lambda: "last run succeeded" in cluster.pyswarm("m1", "service", "ls"))
    assert "wrote /dumps/wordpress-" in cluster.pyswarm("m1", "service", "logs", "blog_dump")
    steps = (f"{CLIENT} -e 'DROP TABLE posts'", f"{CLIENT} <$(ls /dumps/*.sql)", f"{CLIENT} -e 'SELECT * FROM posts'")
    assert "first post" in run_job(cluster, "restore", " && ".join(steps))


def test_each_web_server_serves_the_page_of_its_sidecar(cluster: Cluster) -> None:
    file = f"-c={EXAMPLES / 'sidecar/compose.yml'}"
    cluster.pyswarm("m1", "stack", "deploy", "--detach=false", "--resolve-image=never", "--timeout=1m", file, "site")
    assert "site_refresh: 3 out of 3 tasks" in cluster.pyswarm("m1", "service", "scale", "site_web=3")
    pages: set[str] = set()

    def all_slots_answer() -> bool:
        pages.add(fetch(cluster.host("m1").address, 8083).partition(",")[0])
        return pages == {"slot 1", "slot 2", "slot 3"}

    wait_for("each slot answers", ignoring_errors(all_slots_answer))
