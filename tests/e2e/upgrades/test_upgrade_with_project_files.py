"""Volumes that the last release has filled from a project get edits after the upgrade, and keep their data."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import LONG_HEARTBEAT, new_hosts
from tests.support.lab.installations import Command, upgrade
from tests.support.lab.project_stacks import Project
from tests.support.servers.versions import unpack_last_release

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]


def test_upgrade_restarts_no_task_and_later_edits_are_deployed(tmp_path: Path) -> None:
    source = unpack_last_release(tmp_path / "released")
    with new_hosts(managers=1, workers=0) as cluster:
        cluster.form_from(source, *LONG_HEARTBEAT)
        project = Project(cluster, tmp_path / "project")
        project.write({"site/index": "one ", "site/rows": "SQLite format 3\0", "settings": "first"})
        project.service("web", "./site:/www")
        project.service("app", "./settings:/settings")
        flags = ("--resolve-image=never", "--project-paths=copy", f"-c={project.folder}/compose.yml")
        Command(cluster.host("m1"), source).run("stack", "deploy", *flags, "shop")
        project.shell("web", "printf rows >/www/rows")
        tasks = project.tasks()

        upgrade(cluster, "m1")
        assert project.tasks() == tasks
        project.write({"site/rows": "SQLite format 3\0laptop"})
        project.deploy()
        assert project.tasks()["web"] == tasks["web"]

        project.shell("app", "printf saved >/settings")
        project.write({"site/index": "two "})
        project.deploy()
        cluster.pyswarm("m1", "stack", "restart", "shop", "app")
        assert (
            project.shell("web", "cat /www/index /www/rows") + project.shell("app", "cat /settings") == "two rowssaved"
        )
        cluster.pyswarm("m1", "stack", "rollback", "shop")
        assert project.shell("web", "cat /www/index /www/rows") == "one rows"
