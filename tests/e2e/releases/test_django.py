"""Django with gunicorn, Celery and PostgreSQL is deployed through SSH under load, with and without faults.

The project is in `django_shop/`, and `django/` has the packages of its base image.
"""

import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.databases import PASSWORD, Database, load_postgres
from tests.support.lab.images import build_images, load_images
from tests.support.lab.route_load import RouteLoad, route_load
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
HERE = Path(__file__).parent
MIGRATION = """from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunSQL("%s")]
"""
CRASH = """import os, threading
def when_ready(server):
    threading.Timer(10, lambda: (print("the cache is corrupt"), os._exit(9))).start()
"""
FAULTS = {
    "migration": ("shop/migrations/0002_coupons.py", MIGRATION % "ALTER TABLE coupons ADD code text", (), '"coupons"'),
    "import": ("shop/wsgi.py", "import coupons\n", (), "before it was ready on port 8000"),
    "silence": ("gunicorn.conf.py", "import time; time.sleep(3600)\n", ("--timeout=90s",), "not listen on port 8000"),
    "crash": ("gunicorn.conf.py", CRASH, (), "the cache is corrupt"),
    "error": ("shop/urls.py", "urlpatterns = [path('', lambda request: 1 / 0)]\n", (), "status 500"),
}
"""For each fault: a file, the lines that are added to it, flags of `deploy`, and the cause that it must print."""


class Project:
    def __init__(self, cluster: Cluster, laptop: Laptop, url: str, folder: Path) -> None:
        self.cluster, self.folder, self.database = cluster, folder, Database(cluster, 5432)
        self._laptop, self._url = laptop, url

    def write(self, version: str, file: str = "gunicorn.conf.py", added: str = "") -> None:
        shutil.rmtree(self.folder, ignore_errors=True)
        shutil.copytree(HERE / "django_shop", self.folder)
        (self.folder / "shop/__init__.py").write_text(f"VERSION = {version!r}\n")
        with (self.folder / file).open("a") as source:
            source.write(added)

    def run(self, command: str, *flags: str, exit_code: int = 0) -> str:
        variables = {"DATABASE_PASSWORD": PASSWORD, "DOCKER_HOST": f"unix://{self.folder}/none"}
        arguments = ("-H", self._url, "stack", command, "--resolve-image=never", *flags, "shop")
        result = self._laptop.run(*arguments, cwd=self.folder, environment=variables)
        print(f"$ pyswarm {' '.join(arguments)}\n{result.stdout}{result.stderr}")  # pytest shows this after a failure
        assert result.exit == exit_code
        return result.stdout + result.stderr

    def count(self, event: str) -> int:
        return int(self.database.query(f"SELECT count(*) FROM shop_event WHERE text = '{event}'")[0])


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    folder, base = tmp_path_factory.mktemp("django"), str(HERE / "django")
    build_images(base)
    with new_hosts(managers=1, workers=1, on_disk=True, native=["w1"]) as cluster:
        load_postgres(cluster)
        load_images(cluster, {"m1": [base]})
        cluster.form()
        with (laptop := Laptop(folder)).sshd(cluster.host("m1")) as server:
            project = Project(cluster, laptop, server.url, folder / "shop")
            project.write("0")
            project.run("deploy")
            yield project


def serving(load: RouteLoad) -> set[str]:
    """Return the versions in the next responses."""
    before = load.tasks.copy()
    load.wait_for_more()
    return set(load.tasks.copy() - before)


def test_good_deployments_fail_no_request_and_bad_ones_are_undone(project: Project) -> None:
    with route_load("shop.test", [project.cluster.host("m1").address]) as load:
        for version, (fault, (file, added, flags, cause)) in enumerate(FAULTS.items(), 1):
            project.write(str(version))
            assert "is down" not in project.run("deploy")
            assert (serving(load), load.failures) == ({str(version)}, [])

            project.write(fault, file, added)
            assert cause in project.run("deploy", *flags, exit_code=1)
            if fault == "crash":  # it was ready, so it has served and the site was down until the revert
                serving(load)
                load.failures.clear()
            else:
                assert fault not in load.tasks
            assert (serving(load), load.failures) == ({str(version)}, [])
            ticks = project.count(f"tick {version}")
            wait_for("Celery runs the good version", lambda: project.count(f"tick {version}") > ticks)  # noqa: B023
    assert project.count("one beat") > len(FAULTS)
    assert project.count("two beats") == 0


@spoils_fixtures
def test_plan_announces_the_outage_of_the_database_which_never_has_two_containers(project: Project) -> None:
    project.write("last")
    file = project.folder / "compose.yaml"
    file.write_text(file.read_text().replace("stop_signal: SIGINT", "stop_signal: SIGINT\n    command: -N 50"))
    planned = project.run("plan", exit_code=2)
    assert "! shop_db is down while it restarts: volume shop_data allows one writer" in planned
    assert "shop.test is down" not in planned
    cluster, label = project.cluster, ["com.docker.swarm.service.name=shop_db"]
    project.run("deploy", "--detach")
    seen = set()
    while project.cluster.api("m1").get("/pyswarm/stacks/shop/releases")[0]["State"] == "running":
        containers = [item for host in cluster.hosts for item in cluster.containers(host.name, label=label)]
        assert len(containers) <= 1
        seen.update(containers)
        time.sleep(0.1)
    assert seen
    assert project.database.query("SHOW max_connections") == ["50"]
