"""A task in a cluster starts only on its data, and only after its predecessor has ended. It follows a moved volume."""

import pytest

from core.errors import PyswarmError
from pyswarm.tools.dev import OWN_FOLDER
from tests.support.data.file_trees import describe, fill
from tests.support.lab.cluster import HOST_NETWORK, new_hosts
from tests.support.lab.moves import data_folder, inspect
from tests.support.servers.repositories import CREDENTIALS, new_repository
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

WRITER = "echo start >> /data/log; trap 'sleep 1; echo stop >> /data/log; exit' TERM; sleep 1000 & wait"
WRITE_AT_STOP = "trap 'hostname >> /data/stopped; exit' TERM; sleep 10000 & wait"


@pytest.fixture(scope="module")
def hosts():
    with new_hosts(1, 1) as cluster:
        cluster.form()
        yield cluster


def deploy(hosts, name, *flags):
    mount = ("--mount", f"source={name},target=/data", "--restart-delay", "0s")
    hosts.pyswarm(
        "m1", "service", "create", "-d", "--name", name, *HOST_NETWORK, *mount, *flags, "busybox", "sh", "-c", WRITER
    )


def wait_for_log(hosts, name, *lines):
    log = hosts.host("w1").path(f"/var/lib/docker/volumes/{name}/_data/log")
    wait_for(f"the log has {len(lines)} lines", lambda: log.exists() and len(log.read_text().split()) >= len(lines))
    assert tuple(log.read_text().split()) == lines


def remove_service(hosts, name):
    hosts.pyswarm("m1", "service", "rm", name)
    wait_for("the containers are removed", lambda: not hosts.containers("w1", all=True, volume=[name]))


def wait_for_explanation(hosts, name, text):
    wait_for(f"`explain` says {text!r}", lambda: text in hosts.pyswarm("m1", "service", "explain", name, check=False))


def test_new_deployment_waits_for_the_old_container_and_starts_empty_only_after_a_removal_by_pyswarm(hosts):
    on_worker = ("--constraint", "node.role==worker")
    deploy(hosts, "db", *on_worker)
    wait_for_log(hosts, "db", "start")
    hosts.pyswarm("m1", "service", "rm", "db")
    deploy(hosts, "db")
    wait_for_log(hosts, "db", "start", "stop", "start")

    remove_service(hosts, "db")
    with pytest.raises(PyswarmError, match=r"its home is w1.*pyswarm volume rm db"):
        hosts.api("m1").delete("/volumes/db")
    hosts.api("w1").delete("/volumes/db")
    deploy(hosts, "db", *on_worker)
    wait_for_log(hosts, "db", "start")

    remove_service(hosts, "db")
    hosts.host("w1").run("docker", "--host", "unix:///run/docker.sock", "volume", "rm", "db")
    deploy(hosts, "db")
    wait_for_explanation(hosts, "db", "missing on w1")
    for name in ("m1", "w1"):
        assert not hosts.host(name).path("/var/lib/docker/volumes/db").exists()


def test_two_unknown_copies_need_an_adoption(hosts):
    for name in ("m1", "w1"):
        hosts.api(name).post("/volumes/create", {"Name": "twice"})
    hosts.host("w1").path("/var/lib/docker/volumes/twice/_data/log").write_text("earlier\n")
    wait_for("both are reported", lambda: hosts.pyswarm("m1", "volume", "ls", "--all").count("twice") == 2)
    deploy(hosts, "twice")
    wait_for_explanation(hosts, "twice", "volume adopt")
    hosts.pyswarm("m1", "volume", "adopt", "twice", "--node", "w1")
    wait_for_log(hosts, "twice", "earlier", "start")


def test_move_takes_the_task_and_its_last_write_to_the_other_node(hosts):
    flags = ("--name", "app", "--mount", "source=data,target=/data", "--hostname", "{{.Node.Hostname}}")
    hosts.pyswarm("m1", "service", "create", "-d", *flags, *HOST_NETWORK, "busybox", "sh", "-c", WRITE_AT_STOP)
    hosts.wait_running("app", 1)
    source, target = sorted(hosts.hosts, key=lambda host: not hosts.containers(host.name, volume=["data"]))
    (data_folder(source, "data") / "files").mkdir()
    fill(data_folder(source, "data") / "files")
    files = describe(data_folder(source, "data") / "files")

    hosts.pyswarm("m1", "volume", "move", "data", "--to", target.name)

    wait_for("the task runs on the target", lambda: hosts.containers(target.name, volume=["data"]))
    assert not hosts.containers(source.name, volume=["data"])
    assert describe(data_folder(target, "data") / "files") == files
    assert (data_folder(target, "data") / "stopped").read_text() == f"{source.name}\n"
    (copy,) = wait_for("the source's data is set aside", lambda: inspect(hosts, "data")["Copies"])
    assert copy["Hostname"] == source.name


def test_worker_backs_up_only_to_a_folder_that_the_manager_sees(hosts, tmp_path):
    hosts.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
    deploy(hosts, "orders", "--constraint", "node.role==worker")
    wait_for_log(hosts, "orders", "start")

    def back_up(target, folder):
        hosts.pyswarm("m1", "volume", "target", "create", target, str(folder), "--secret", "keys")
        hosts.pyswarm("m1", "volume", "update", "orders", "--backup", f"{target} cron=0 0 1 1 *")
        return hosts.pyswarm("m1", "volume", "backup", "orders", check=target != "local")

    assert "this node and the managers see different repositories" in back_up("local", f"{OWN_FOLDER}/backups")

    new_repository(tmp_path / "orders", for_workers=False)
    assert "orders is backed up. " in back_up("shared", tmp_path)
    assert inspect(hosts, "orders")["Backup"]["Check"]["Reader"] == "m1"
    assert inspect(hosts, "orders")["Problems"] == []
