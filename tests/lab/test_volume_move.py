"""A volume moves between two hosts together with its task."""

import pytest

from tests.support.file_trees import describe, fill
from tests.support.lab import HOST_NETWORK, PATIENT, new_hosts
from tests.support.moves import data_folder, inspect
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

WRITE_AT_STOP = "trap 'hostname >> /data/stopped; exit' TERM; sleep 10000 & wait"


def test_move_takes_the_task_and_its_last_write_to_the_other_node() -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form(*PATIENT)
        flags = ("--name", "app", "--mount", "source=data,target=/data", "--hostname", "{{.Node.Hostname}}")
        cluster.pyswarm("m1", "service", "create", "-d", *flags, *HOST_NETWORK, "busybox", "sh", "-c", WRITE_AT_STOP)
        cluster.wait_running("app", 1)
        source, target = sorted(cluster.hosts, key=lambda host: not cluster.containers(host.name))
        (data_folder(source, "data") / "files").mkdir()
        fill(data_folder(source, "data") / "files")
        files = describe(data_folder(source, "data") / "files")

        cluster.pyswarm("m1", "volume", "move", "data", "--to", target.name)

        wait_for("the task runs on the target", lambda: cluster.containers(target.name))
        assert not cluster.containers(source.name)
        assert describe(data_folder(target, "data") / "files") == files
        assert (data_folder(target, "data") / "stopped").read_text() == f"{source.name}\n"
        (copy,) = wait_for("the source's data is set aside", lambda: inspect(cluster, "data")["Copies"])
        assert copy["Hostname"] == source.name
