"""A project's files and folders from a laptop, through reboots, moves, backups and updates by Docker's client."""

import os
import shutil

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev import OWN_FOLDER
from tests.support.lab.cluster import ignoring_errors, new_hosts
from tests.support.lab.moves import catch, data_folder, inspect
from tests.support.lab.project_stacks import Project
from tests.support.servers.repositories import CREDENTIALS
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

QUICK_RESTART = {"restart_policy": {"delay": "0s"}}


@pytest.fixture(scope="module")
def cluster():
    with new_hosts(1, 2) as found:
        found.form()
        yield found


@pytest.fixture
def project(cluster, tmp_path):
    laptop = Laptop(tmp_path)
    with laptop.sshd(cluster.host("m1")) as m1:

        def command(*arguments, check):
            result = (laptop.pyswarm if check else laptop.run)("-H", m1.url, *arguments)
            return result.stdout + result.stderr

        yield Project(cluster, tmp_path / "project", command)
    cluster.pyswarm("m1", "stack", "rm", "shop")
    for name in cluster.pyswarm("m1", "volume", "ls", "--quiet").split():
        cluster.pyswarm("m1", "volume", "rm", name)


def wait_for_output(project, service, script, expected):
    wait_for(f"{service} prints {expected!r}", ignoring_errors(lambda: project.shell(service, script) == expected))


def test_files_are_private_and_outlive_restarts_reboots_and_dockers_client(cluster, project):
    project.write({"html/index": "one", "data/sub/rows": "rows"})
    project.service("web", "./html:/www:ro", "./data/sub:/sub:ro", node="w1", deploy=QUICK_RESTART)
    project.service("db", "./data:/data", node="w1", deploy=QUICK_RESTART)
    project.deploy()
    w1, tasks = cluster.host("w1"), project.tasks()
    (index,) = w1.path("/var/lib/pyswarm/files").glob("archives/*/content/index")
    inside = f"/var/lib/pyswarm/files/archives/{index.parents[1].name}/content/index"
    assert [w1.call("setpriv", f"--reuid={user}", "test", "-r", inside) for user in (0, 65534)] == [0, 1]

    cluster.stop_daemon("w1")
    cluster.start_daemons("w1")
    cluster.wait_ready(3)
    assert (project.shell("web", "cat /www/index /sub/rows"), project.tasks()) == ("onerows", tasks)
    w1.poweroff()
    w1.boot()
    wait_for_output(project, "web", "cat /www/index /sub/rows", "onerows")

    project.write({"html/index": "two"})
    project.deploy()
    cluster.pyswarm("m1", "service", "rollback", "shop_web")
    assert project.shell("web", "cat /www/index") == "one"
    docker = ("docker", "-H", f"unix://{DEFAULT_SOCKET}", "service", "update", "--detach")
    cluster.host("m1").run(*docker, "--env-add", "NEW=new", "shop_web")
    wait_for_output(project, "web", "cat /www/index /sub/rows; echo $NEW", "onerowsnew\n")


def test_volume_is_moved_and_restored_with_its_readers_and_not_filled_again(cluster, project, tmp_path):
    project.write({"data/first": "first", "data/sub/rows": "rows"})
    project.service("db", "./data:/data", deploy={"replicas": 2})
    project.service("reader", "./data/sub:/sub:ro")
    project.deploy()
    project.shell("db", "rm -f /data/first; echo written >/data/sub/rows")
    target = "w1" if inspect(cluster, "shop.data")["Hostname"] != "w1" else "w2"
    cluster.pyswarm("m1", "volume", "move", "shop.data", "--to", target)
    wait_for_output(project, "db", "ls /data; hostname", f"sub\n{target}\n" * 2)
    wait_for_output(project, "reader", "cat /sub/rows", "written\n")

    cluster.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
    cluster.pyswarm("m1", "volume", "target", "create", "local", str(tmp_path / "backups"), "--secret", "keys")
    cluster.pyswarm("m1", "volume", "update", "shop.data", "--backup", "local")
    cluster.pyswarm("m1", "volume", "backup", "shop.data")
    project.shell("db", "echo later >/data/sub/rows")
    cluster.pyswarm("m1", "volume", "restore", "shop.data")
    wait_for_output(project, "reader", "cat /sub/rows", "written\n")

    project.folder = shutil.move(project.folder, tmp_path / "elsewhere")
    shutil.rmtree(project.folder / "data")
    cluster.wait_running("shop_db", 2)
    assert "No changes." in project.run("plan")


def test_power_cut_while_a_volume_is_filled_leaves_no_part_of_the_files(cluster, project):
    project.write({f"data/{number}": "x" for number in range(20_000)})
    project.service("db", "./data:/data", node="w2", deploy=QUICK_RESTART)
    w2 = cluster.host("w2")
    data = data_folder(w2, "shop.data")
    project.run("deploy", "--detach")
    catch("the node fills the volume", (data.parent / "pyswarm.filling/content/0").exists)
    w2.poweroff()
    assert os.listdir(data) == []
    w2.boot()
    wait_for_output(project, "db", "ls /data | wc -l", "20000\n")


def test_code_is_deployed_without_ro_and_as_a_copy_after_a_decision(project):
    project.write({"app/code": "one", "app/modules/large": "laptop"})
    project.service("web", "./app:/app", "/app/modules", deploy={"replicas": 2})
    project.deploy()
    project.write({"app/code": "two"})
    project.deploy()
    assert project.shell("web", "cat /app/code; ls /app/modules") == "twotwo"
    project.service("web", "./app:/app:ro", "/app/modules", deploy={"replicas": 2})
    assert "volume shop.app may have data that tasks have written" in project.run("deploy", check=False)
    project.deploy("--leave-data", "./app")
    assert project.shell("web", "cat /app/code; ls /app/modules") == "twotwo"


def test_global_service_gets_the_files_on_each_node(project):
    project.write({"conf/a": "a", "state/b": "b"})
    project.service("agent", "./conf:/conf:ro", "./state:/state", deploy={"mode": "global"})
    project.deploy()
    project.write({"state/b": "c"})
    project.deploy()
    assert project.shell("agent", "cat /conf/a /state/b") == "ac" * 3
    assert "No changes." in project.run("plan")


@pytest.mark.parametrize("is_removed", [False, True])
def test_data_on_a_node_is_not_replaced_from_the_laptop(cluster, project, is_removed):
    m1 = cluster.host("m1")
    project.service("db", "./rows:/data", node="m1")
    shutil.copy(project.folder / "compose.yml", m1.path(OWN_FOLDER))
    m1.path(f"{OWN_FOLDER}/rows").mkdir(exist_ok=True)
    m1.run("pyswarm", "stack", "deploy", "-c", f"{OWN_FOLDER}/compose.yml", "--detach=false", "shop")
    if is_removed:
        cluster.pyswarm("m1", "stack", "rm", "shop")
    assert f"has the data of ./rows in {OWN_FOLDER}/rows" in project.run("deploy", check=False)
