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

SCRIPT = "echo $NAME >> /data/starts; exec sleep 1d"
SERVICES = {"bind", "volume", "unlabelled"}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=2, native=["w2"]) as cluster:
        cluster.form()
        yield cluster


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_tasks_wait_until_the_disk_is_mounted_or_given_up(cluster: Cluster, tmp_path: Path, node: str) -> None:
    def starts(folder: str) -> list[str]:
        return [name for file in host.path(folder).rglob("starts") for name in file.read_text().split()]

    def report(*command: str) -> str:
        return " ".join(cluster.host("m1").run("pyswarm", *command, check=False).stdout.decode().split())

    def reboot_and_wait_for_advice() -> str:
        host.poweroff()
        host.poweron()
        for name in SERVICES:
            wait_for(
                f"the advice for {name}", lambda name=name: advice in report("service", "explain", f"shop_{name}"), 120
            )
        wait_for("status names the disk", lambda: advice in report("status"), 120)
        print(report("status"), report("explain"), sep="\n")
        return report("explain")

    host, shop = cluster.host(node), Shop(cluster, tmp_path)
    disk, point = f"{OWN_FOLDER}/disk", f"{OWN_FOLDER}/{node}"
    advice = f"waits for the disk at {point}:"
    host.run("sh", "-c", f"mkdir -p {disk}/own {point}/own; echo 1 > {point}/NOT_MOUNTED; mount --bind {disk} {point}")
    constraint = f"node.hostname=={node}"
    settings = {"placement": {"constraints": [constraint]}, "update_config": {"monitor": "1s"}}
    services = {
        name: script(SCRIPT, environment={"NAME": name}, volumes=[f"{source}:/data"], deploy=settings)
        for name, source in (("bind", point), ("volume", node))
    }
    shop.deploy(services, volumes={node: {"driver_opts": {"type": "none", "o": "bind", "device": point}}})
    flags = ("--no-resolve-image", "--stop-grace-period=0s", "--env=NAME=unlabelled", f"--constraint={constraint}")
    mount = f"--mount=type=bind,source={point}/own,target=/data"
    cluster.pyswarm(
        "m1", "service", "create", "-d", "--name=shop_unlabelled", *flags, mount, "busybox", "sh", "-c", SCRIPT
    )
    wait_for("the first starts", lambda: len(starts(disk)) == 3)

    # As after an upgrade, the daemon finds running tasks and no records.
    records = host.path("/var/lib/pyswarm/mount-points")
    cluster.stop_daemon(node)
    shutil.rmtree(records)
    cluster.start_daemons(node)
    wait_for("the record", lambda: list(records.glob("*")))

    reboot_and_wait_for_advice()
    assert starts(point) == []
    host.run("mount", "--bind", disk, point)
    wait_for("the second starts", lambda: sorted(starts(disk)) == sorted([*SERVICES] * 2))

    record = re.findall(r"If its data has moved, delete (\S+) there", reboot_and_wait_for_advice())[0]
    host.run("sh", "-c", f"cp -r {disk}/* {point}; rm {record}")
    wait_for("the third starts", lambda: sorted(starts(point)) == sorted([*SERVICES] * 3))
    cluster.pyswarm("m1", "service", "rm", *(f"shop_{name}" for name in SERVICES))
