"""`stack run` and `cp` on both executors."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.one_offs import SERVICES, deploy_shop, jobs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


@pytest.mark.release
def test_command_reads_a_copied_file_and_its_result_is_copied_back(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("copied ")
    with new_hosts(1, 1, native=["w1"]) as cluster:
        cluster.form()
        deploy_shop(cluster)
        host = cluster.host("m1")
        for name in SERVICES:
            host.run(
                "pyswarm", "cp", "-", f"shop_{name}:/data", input=host.run("tar", "-cC", str(tmp_path), "file").stdout
            )
            script = "cat /data/file - | tee /data/result; echo $NAME >&2; exit 7"
            done = host.run("pyswarm", "stack", "run", f"shop_{name}", "sh", "-c", script, check=False, input=b"typed")
            assert (done.returncode, done.stdout, done.stderr.decode()) == (7, b"copied typed", f"{name}\n")
            host.run("pyswarm", "cp", f"shop_{name}:/data/result", str(tmp_path / name))
            assert (tmp_path / name).read_text() == "copied typed"
        assert jobs(cluster) == []


@pytest.mark.nightly
def test_file_that_is_copied_to_a_tmpfs_reaches_the_container(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("copied")
    with new_hosts(1, 1, native=["w1"]) as cluster:
        cluster.form()
        for name, node in SERVICES.items():
            mounts = ("--mount=type=tmpfs,dst=/cache", "--tmpfs=/scratch", f"--mount=src={name},dst=/cache/data")
            flags = (f"--name={name}", f"--constraint=node.hostname=={node}", "--no-resolve-image", *mounts)
            cluster.pyswarm("m1", "service", "create", *flags, "busybox", "sleep", "1d")
            for folder in ("/cache", "/scratch", "/dev/shm", "/cache/data"):
                cluster.pyswarm("m1", "cp", str(tmp_path / "file"), f"{name}:{folder}")
                read = cluster.host("m1").run("pyswarm", "exec", name, "cat", f"{folder}/file")
                assert read.stdout == b"copied", (name, folder)
