"""A deployment copies the project's files to hosts that do not see them, and turns written folders into volumes."""

import os

import pytest

from pyswarm.client.project_files.layout import volume_name
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.project_stacks import Project
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab


@pytest.fixture
def project(cluster, tmp_path):
    found = Project(cluster, tmp_path / "project")
    yield found
    cluster.pyswarm("m1", "stack", "rm", "shop")


def test_changed_content_rolls_its_services_and_a_rollback_returns_to_the_earlier(cluster, project):
    project.write({"html/größe.txt": "one", "html/cache/large": "hidden", "app.conf": "conf", "html/key": "key"})
    os.chown(project.folder / "html/key", 7, 7)
    (project.folder / "html/key").chmod(0o600)
    project.write({"api.conf": "conf"})
    project.service("web", "./html:/www:ro", "/www/cache", "./app.conf:/www/new/conf", node="w1", user="7")
    project.service("api", "./api.conf:/conf:ro", node="w1")
    assert "mounts ./html at /www: a copy that is deployed with the stack (2 files" in project.run("plan", check=False)
    project.deploy()
    assert project.shell("web", "cd /www; echo more >>new/conf; cat gr* key new/conf; ls cache") == "onekeyconfmore\n"
    assert project.shell("api", "cat /conf") == "conf"
    tasks = project.tasks()
    plan = project.run("plan")
    assert "No changes." in plan
    assert str(project.folder) not in plan + cluster.pyswarm("m1", "service", "inspect", "shop_web")

    project.write({"html/größe.txt": "two"})
    project.deploy()
    assert project.shell("web", "cat /www/gr*") == "two"
    assert [name for name, task in project.tasks().items() if task != tasks[name]] == ["web"]
    assert "./html (content " in cluster.pyswarm("m1", "service", "history", "shop_web")
    cluster.pyswarm("m1", "stack", "rollback", "--detach=false", "shop")
    assert project.shell("web", "cat /www/gr*") == "one"

    unpacked = cluster.host("w1").path("/var/lib/pyswarm/files")
    assert len(list(unpacked.glob("archives/*"))) == 2
    project.service("web", node="w1")
    project.service("api", node="w1")
    project.deploy()
    wait_for("the node has removed the files", lambda: not list(unpacked.glob("*/*")))


def test_written_folder_is_shared_and_keeps_its_data(cluster, project):
    project.write({"data/rows": "first", "data/sub/more": "more", "acme.json": ""})
    project.service("db", "./data:/data", "./missing:/etc/empty", "./acme.json:/acme.json")
    project.service("reader", "./data/sub:/sub:ro")
    project.deploy()
    assert project.shell("db", "cat /data/rows; stat -c ' %u %a' /etc/empty") == "first 0 755\n"
    project.shell("db", "rm /data/rows; echo written >/data/sub/more; echo key >/acme.json")
    assert (
        project.shell("reader", "cat /sub/more; touch /sub/x 2>/dev/null || echo read-only") == "written\nread-only\n"
    )

    tasks = project.tasks()
    project.write({"data/rows": "second"})
    assert "changed both here and in volume shop.data: ./data/rows." in project.run("deploy", check=False)
    project.write({"data/rows": "first"})
    assert project.tasks() == tasks
    assert "--project-paths copy" in project.run("deploy", "--project-paths", "node", check=False)
    cluster.pyswarm("m1", "stack", "rm", "shop")
    project.deploy()
    assert project.shell("db", "ls /data; cat /data/sub/more /acme.json") == "sub\nwritten\nkey\n"
    assert (project.folder / "data/sub/more").read_text() == "more"


@pytest.mark.release
def test_edits_are_deployed_and_reverted_while_saved_files_stay(cluster, project):
    def show():
        return project.shell("web", "cat /www/index /www/upload /settings")

    mounts = ("./site:/www", "./settings:/settings")
    project.write({"site/index": "one ", "settings": "first"})
    project.service("web", *mounts, node="w1")
    project.deploy()
    project.shell("web", "printf 'upload ' >/www/upload; printf saved >/settings")
    project.write({"site/index": "two "})
    project.deploy()
    assert show() == "two upload saved"
    assert "No changes." in project.run("plan")

    project.write({"site/index": "bad "})
    project.service("web", *mounts, node="w1", command=["false"])
    assert "revert" in project.run("deploy", check=False)
    assert show() == "two upload saved"

    project.write({"site/index": "two ", "settings": "second"})
    project.service("web", *mounts, node="w1")
    assert "add `--leave-data ./settings`" in project.run("deploy", check=False)
    project.deploy("--leave-data", "./settings")
    assert show() == "two upload second"
    cluster.pyswarm("m1", "stack", "rollback", "--detach=false", "shop")
    assert show() == "two upload first"


@pytest.mark.nightly
def test_replicas_that_outlive_a_failed_migration_get_their_files_back(project):
    mounts = ("./pages:/www", "./options:/options")
    project.write({"pages/index": "one", "options": "first"})
    awaited = {"migrate": {"condition": "service_completed_successfully"}}
    project.service("web", *mounts, node="w1", deploy={"replicas": 2}, depends_on=awaited)
    project.service("migrate", *mounts, node="w1", command=["grep", "one", "/www/index"], restart="no")
    project.run("deploy")
    tasks = project.tasks()["web"]
    project.write({"pages/index": "bad", "options": "second"})
    assert "revert" in project.run("deploy", check=False)
    wait_for("the edits are undone", lambda: project.shell("web", "cat /www/index /options") == "onefirst" * 2)
    assert project.tasks()["web"] == tasks


def test_user_can_write_to_a_new_folder(project):
    project.service("app", "./state:/state", user="472")
    project.run("deploy")
    assert project.shell("app", "touch /state/file; stat -c '%u %a' /state") == "472 755\n"


def test_prune_keeps_a_volume_of_which_only_a_file_is_mounted(cluster, project):
    project.write({"state.db": ""})
    project.service("app", "./state.db:/state.db", node="w1", read_only=True)
    project.service("helper", node="w1", volumes_from=["app"])
    project.deploy()
    project.shell("app", "echo saved >/state.db")
    for service in ("app", "helper"):
        assert project.shell(service, "cat /state.db; find /.pyswarm-volumes -type f || true") == "saved\n"

    def prune():
        docker = ("docker", "-H", f"unix://{ENGINE_SOCKET}")
        assert (
            volume_name("shop", "./state.db").encode()
            not in cluster.host("w1").run(*docker, "volume", "prune", "--force").stdout
        )

    prune()
    cluster.pyswarm("m1", "stack", "stop", "shop")
    prune()
    cluster.pyswarm("m1", "stack", "start", "shop")
    assert project.shell("app", "cat /state.db") == "saved\n"
