"""Stored images through power cuts, full disks, the clean-up and backups."""

import io
import os
import socket
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from core.docker import oci
from core.errors import PyswarmError
from pyswarm.client.images.upload import store_image
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.data.pushes import Build, build_of
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.lab.project_stacks import Project
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

BLOBS = "/var/lib/pyswarm/blobs"
PASSPHRASE = b"a long passphrase\n"
QUICK_RESTART = {"restart_policy": {"delay": "1s"}}


@pytest.fixture(autouse=True)
def no_local_engine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Let the manager build."""
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")


def built_project(cluster: Cluster, folder: Path, version: object, **keys: Any) -> Project:
    project = Project(cluster, folder)
    project.write({"web/Dockerfile": "FROM busybox\nCOPY version /version\n", "web/version": str(version)})
    project.service("web", build="web", image="unpublished", pull_policy="build", deploy=QUICK_RESTART, **keys)
    return project


def images(cluster: Cluster, manager: str = "m1") -> list[Any]:
    return list(cluster.api(manager).get("/pyswarm/images"))


def holders(image: Any) -> set[str]:
    return {holder["Hostname"] for holder in image["Holders"] if holder["State"] == "complete"}


def blobs_on(cluster: Cluster, name: str) -> set[str]:
    return {f"sha256:{path.name}" for path in cluster.host(name).path(BLOBS).glob("*")}


def docker(cluster: Cluster, name: str, *arguments: str, path: str = ENGINE_SOCKET) -> str:
    return cluster.host(name).run("docker", "-H", f"unix://{path}", *arguments).stdout.decode()


def wait_for_version(project: Project, version: object) -> None:
    shows = ignoring_errors(lambda: project.shell("web", "cat /version") == str(version))
    wait_for(f"the task has version {version}", shows)


def test_images_outlive_the_builder(tmp_path: Path) -> None:
    with new_hosts(3, 1) as cluster:
        cluster.form(hosts=cluster.hosts[:3])
        built_project(cluster, tmp_path, 1, node="w1").run("deploy", "--detach")
        cluster.host("m1").poweroff()
        assert cluster.leader() != "m1"
        cluster.join("w1", "worker", "m2")
        cluster.wait_running("shop_web", 1, "m2")
        wait_for("three copies", lambda: holders(images(cluster, "m2")[0]) == {"m2", "m3", "w1"}, timeout=60)
        assert blobs_on(cluster, "w1") == blobs_on(cluster, "m2")

        # With nothing to delete, the clean-up would only read, and a leader answers reads until its lease ends.
        cluster.pyswarm("m2", "service", "rm", "shop_web")
        m2, everything = cluster.api("m2"), {"MinAge": 0, "Keep": 0}
        wait_for(
            "the image is unused",
            lambda: m2.post("/pyswarm/images/prune", everything | {"DryRun": True})["ImagesDeleted"],
        )
        cluster.host("m3").poweroff()
        with pytest.raises(PyswarmError, match=r"quorum|leader"):
            m2.post("/pyswarm/images/prune", everything)
        assert blobs_on(cluster, "w1") == blobs_on(cluster, "m2") != set()


@pytest.fixture(scope="class")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 3) as found:
        found.form(*LONG_HEARTBEAT)
        yield found


def layer(size: int) -> bytes:
    data, entry = io.BytesIO(), tarfile.TarInfo("data")
    entry.size = size
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(os.urandom(size)))
    return data.getvalue()


def push(cluster: Cluster, name: str, build: Build) -> Any:
    return store_image(cluster.api("m1"), name, build.digest, build.blobs, lambda _: None, "latest")


def missing(cluster: Cluster, build: Build) -> list[str]:
    return list(cluster.api("m1").post("/pyswarm/blobs/missing", {"Digests": list(build.blobs)})["Missing"])


def limit_disk(cluster: Cluster, name: str, size: str) -> None:
    """Put the node's blobs on a small disk, or change the size of that disk."""
    script = f"mkdir -p {BLOBS}; mount -o remount,size={size} {BLOBS} || mount -t tmpfs -o size={size} none {BLOBS}"
    cluster.host(name).run("sh", "-c", script)


class TestOneManager:
    def test_broken_upload_and_full_disks_change_no_service(self, cluster: Cluster, tmp_path: Path) -> None:
        for host in cluster.hosts:
            limit_disk(cluster, host.name, "20m")
        project = built_project(cluster, tmp_path, 1)
        project.deploy()
        before, first, second = cluster.api("m1").get("/services"), layer(1 << 20), layer(30 << 20)
        build = build_of(first, second)
        with socket.socket(socket.AF_UNIX) as broken:
            broken.connect(str(cluster.host("m1").path(DEFAULT_SOCKET)))
            head = f"PUT /pyswarm/blobs/{oci.digest_of(first)} HTTP/1.1\r\nHost: m1\r\nContent-Length: {len(first)}"
            broken.sendall(head.encode() + b"\r\n\r\n" + first[:-1])
        assert missing(cluster, build) == list(build.blobs)
        with pytest.raises(PyswarmError, match="state folder on m1 is full"):
            push(cluster, "large", build)
        assert missing(cluster, build) == [oci.digest_of(second)]

        (tmp_path / "web/version").write_bytes(second)
        assert "on m1 is full" in project.run("deploy", "--detach", check=False)
        limit_disk(cluster, "m1", "200m")
        assert "has 1 of the 2 copies that a push needs" in project.run("deploy", "--detach", check=False)
        assert cluster.api("m1").get("/services") == before

        limit_disk(cluster, "w3", "200m")
        image = push(cluster, "large", build)
        assert holders(image) == {"m1", "w3"}
        wait_for("the problem is shown", lambda: "is full" in cluster.api("m1").get("/pyswarm/images/large")["Problem"])
        for name in ("w1", "w2"):
            limit_disk(cluster, name, "200m")
        wait_for("three copies", lambda: all(item["Copies"] == 3 for item in images(cluster)), timeout=120)

    def test_image_for_another_architecture_stays_pending(self, cluster: Cluster) -> None:
        push(cluster, "arm", build_of(layer(1), architecture="arm64"))
        create = ("service", "create", "--detach", "--name", "arm", "pyswarm.invalid/arm", "true")
        docker(cluster, "m1", *create, path=DEFAULT_SOCKET)
        wait_for("a pending task", lambda: [task["Status"]["State"] for task in cluster.tasks("arm")] == ["pending"])
        explained = cluster.pyswarm("m1", "service", "explain", "arm", check=False)
        assert "runs linux/amd64, the image is for linux/arm64" in explained
        assert "is used by service arm" in cluster.pyswarm("m1", "image", "rm", "arm", check=False)
        cluster.pyswarm("m1", "service", "rm", "arm")

    def test_both_rollbacks_work_after_the_clean_up(self, cluster: Cluster, tmp_path: Path) -> None:
        cluster.pyswarm("m1", "update", "--release-history", "0")  # else the kept releases protect their images
        for version in range(1, 11):
            (project := built_project(cluster, tmp_path, version)).deploy()
        cluster.pyswarm("m1", "service", "update", "--env-add", "A=1", "--image", "busybox", "shop_web")
        builds = [image for image in images(cluster) if image["Name"] == "shop/web"]
        cluster.pyswarm("m1", "image", "prune", "--force", "--min-age", "0s")
        assert sum(image["Name"] == "shop/web" for image in images(cluster)) == 5
        cluster.pyswarm("m1", "image", "prune", "--force", "--min-age", "0s", "--keep", "0")
        last = cluster.api("m1").get("/pyswarm/stacks/shop/releases")[0]["Number"]
        assert [(image["Digest"], image["UsedBy"]) for image in images(cluster)] == [
            (builds[0]["Digest"], ["the previous spec of service shop_web"]),
            (builds[1]["Digest"], [f"release {last} of stack shop"]),
        ]
        gone = {image["Digest"] for image in builds[2:]}
        for host in cluster.hosts:
            wait_for(f"{host.name} has no old build", lambda host=host: not blobs_on(cluster, host.name) & gone)
            docker(cluster, host.name, "container", "prune", "--force")
            docker(cluster, host.name, "image", "prune", "--all", "--force")
        cluster.pyswarm("m1", "service", "rollback", "shop_web")
        wait_for_version(project, 10)
        cluster.pyswarm("m1", "stack", "rollback", "shop")
        wait_for_version(project, 9)


@pytest.mark.parametrize("with_images", [True, False])
def test_restored_cluster_runs_its_builds(tmp_path: Path, with_images: bool) -> None:
    with new_hosts(1, 0) as cluster:
        cluster.form()
        project, flags = built_project(cluster, tmp_path, 1), ("--passphrase-file", "-", str(tmp_path / "backup"))
        project.write({"html/index": "page"})
        project.service("files", "./html:/www:ro", deploy=QUICK_RESTART)
        project.deploy()
        cluster.pyswarm("m1", "backup", *flags, *([] if with_images else ["--without-images"]), input=PASSPHRASE)
        cluster.pyswarm("m1", "leave", "--force")
        for name in docker(
            cluster, "m1", "images", "--format", "{{.Repository}}:{{.Tag}}", "pyswarm.invalid/*/*"
        ).split():
            docker(cluster, "m1", "rmi", name)
        restored = cluster.pyswarm("m1", "restore", "--advertise-addr", "eth0", *flags, input=PASSPHRASE)
        assert ("lacks the data of these images" in restored) != with_images
        if not with_images:
            assert "has no copy" in cluster.pyswarm("m1", "service", "explain", "shop_web", check=False)
            project.run("deploy", "--detach")
        wait_for_version(project, 1)
        wait_for("the files", ignoring_errors(lambda: project.shell("files", "cat /www/index") == "page"))
