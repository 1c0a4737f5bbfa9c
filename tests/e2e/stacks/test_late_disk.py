"""Tasks wait for a disk that is mounted late after a reboot, with both executors."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.tools.dev import OWN_FOLDER
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.shop import Shop, script
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

SCRIPT = "echo started >> /data/starts; exec sleep 1d"
SERVICES = ("bind", "volume", "unlabelled")
"""Each has a disk of its own."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=2, native=["w2"]) as cluster:
        cluster.form()
        yield cluster


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_tasks_wait_until_the_disk_is_mounted_or_given_up(cluster: Cluster, tmp_path: Path, node: str) -> None:
    def starts(parent: str) -> list[int]:
        files = (host.path(f"{parent}/{name}/starts") for name in SERVICES)
        return [len(file.read_text().split()) if file.exists() else 0 for file in files]

    def mount_disks() -> None:
        for name in SERVICES:
            host.run("mount", "--bind", f"{disks}/{name}", f"{points}/{name}")

    def named_records(command: str) -> dict[str, str]:
        output = cluster.host("m1").run("pyswarm", command, check=False).stdout.decode()
        advice = rf"waits for the disk at {points}/(\w+): mount it. If its data has moved, delete (\S+) there"
        return dict(re.findall(advice, " ".join(output.split())))

    def reboot_without_disks() -> None:
        host.poweroff()
        host.poweron()
        wait_for("status names all disks", lambda: len(named_records("status")) == 3, 180)

    host, shop = cluster.host(node), Shop(cluster, tmp_path)
    disks, points = f"{OWN_FOLDER}/disks", f"{OWN_FOLDER}/{node}"
    for name in SERVICES:
        host.path(f"{disks}/{name}").mkdir(parents=True)
        host.path(f"{points}/{name}").mkdir(parents=True)
        host.path(f"{points}/{name}/NOT_MOUNTED").write_text("stray")
    mount_disks()

    constraint = f"node.hostname=={node}"
    settings = {"placement": {"constraints": [constraint]}, "update_config": {"monitor": "1s"}}
    sources = {"bind": f"{points}/bind", "volume": node}
    services = {name: script(SCRIPT, volumes=[f"{source}:/data"], deploy=settings) for name, source in sources.items()}
    shop.deploy(services, volumes={node: {"driver_opts": {"type": "none", "o": "bind", "device": f"{points}/volume"}}})
    flags = ("--detach", "--no-resolve-image", "--name=shop_unlabelled", f"--constraint={constraint}")
    mount = f"--mount=type=bind,source={points}/unlabelled,target=/data"
    cluster.pyswarm("m1", "service", "create", *flags, mount, "busybox", "sh", "-c", SCRIPT)
    wait_for("the first starts", lambda: starts(disks) == [1, 1, 1])

    # As after an upgrade, the daemon finds running tasks and no records.
    records = host.path("/var/lib/pyswarm/mount-points")
    cluster.stop_daemon(node)
    shutil.rmtree(records)
    cluster.start_daemons(node)
    wait_for("the records", lambda: len(list(records.glob("*"))) == 3)

    reboot_without_disks()
    assert starts(points) == [0, 0, 0]
    mount_disks()
    wait_for("the second starts", lambda: starts(disks) == [2, 2, 2])

    reboot_without_disks()
    host.run("sh", "-c", f"cp -r {disks}/* {points}")
    host.run("rm", *named_records("explain").values())
    wait_for("the third starts", lambda: starts(points) == [3, 3, 3])
    cluster.pyswarm("m1", "service", "rm", *(f"shop_{name}" for name in SERVICES))
