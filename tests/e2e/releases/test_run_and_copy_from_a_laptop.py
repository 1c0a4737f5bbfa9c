"""`stack run` and `cp` from a laptop over SSH, for tasks on other nodes than the manager, on both executors."""

import asyncio
import io
import os
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.settings.one_offs import LEASE_SECONDS
from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.commands.pyswarm_cli import on_a_terminal
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import PYSWARM, Cluster, ignoring_errors, new_hosts
from tests.support.lab.one_offs import compose_file, deploy_shop, jobs
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

HOSTS = {"engine": "m2", "native": "w1"}
both = pytest.mark.parametrize("name", HOSTS)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(3, 1, native=["w1"]) as made:
        made.form()
        deploy_shop(made, HOSTS)
        yield made


@pytest.fixture(scope="module")
def laptop(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Laptop]:
    laptop = Laptop(tmp_path_factory.mktemp("laptop"))
    with laptop.sshd(cluster.host("m1")) as m1:
        laptop.environment |= {"PYSWARM_HOST": m1.url, "PYSWARM_SSH_PERSIST": "20s"}
        yield laptop


def run(laptop: Laptop, *arguments: str, input: bytes = b"", **more) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([PYSWARM, *arguments], env=laptop.environment, input=input, capture_output=True, **more)


def shell(laptop: Laptop, name: str, script: str) -> str:
    return laptop.pyswarm("exec", f"shop_{name}", "sh", "-c", script).stdout


def wait_until_gone(cluster: Cluster, name: str) -> None:
    """Wait until no job is left, and the service's own container is the only one on its node."""
    wait_for("the job is gone", lambda: not jobs(cluster) and len(cluster.containers(HOSTS[name], all=True)) == 1)


@both
def test_ten_megabytes_pass_through_input_and_output(cluster: Cluster, laptop: Laptop, name: str) -> None:
    data = os.urandom(10_000_000)
    done = run(laptop, "stack", "run", f"shop_{name}", "sh", "-c", "cat; echo end >&2; exit 7", input=data)
    assert (done.returncode, done.stderr, len(done.stdout), done.stdout == data) == (7, b"end\n", len(data), True)
    assert jobs(cluster) == []
    wait_until_gone(cluster, name)


@both
def test_output_is_complete_if_input_is_left_unread(laptop: Laptop, name: str) -> None:
    done = run(laptop, "stack", "run", f"shop_{name}", "head", "-c", "3000000", input=bytes(20_000_000))
    assert (done.returncode, done.stderr, len(done.stdout)) == (0, b"", 3_000_000)


@both
def test_output_is_complete_for_a_slow_reader(laptop: Laptop, name: str) -> None:
    with laptop.start("stack", "run", f"shop_{name}", "head", "-c", "30000000", "/dev/zero") as process:
        size = 0
        while data := process.stdout.read(1_000_000):
            size += len(data)
            time.sleep(3 if size > 20_000_000 else 0)  # an engine waits 2 s for the output of an ended container
        assert (process.wait(), process.stderr.read(), size) == (0, "", 30_000_000)


@both
async def test_terminal_has_its_size_and_keys(laptop: Laptop, name: str) -> None:
    async with on_a_terminal([PYSWARM, "stack", "run", f"shop_{name}", "sh"], laptop.environment, 111) as terminal:
        await terminal.shows("# ")
        for size in ("24 111", "40 133"):
            terminal.resize(*map(int, size.split()))  # the first size is no change, so it sends no signal
            terminal.press(f'until [ "$(stty size)" = "{size}" ]; do sleep 0.1; done; stty size | tr " " x\n'.encode())
            await terminal.shows(size.replace(" ", "x"))
        terminal.press(b"echo $((6*7)); sleep 1d\n")
        await terminal.shows("42\n")
        await asyncio.sleep(0.5)
        terminal.press(b"\x03")
        await terminal.shows("^C")
        terminal.press(b"exit 7\n")
        assert await terminal.ended() == 7


@both
def test_signal_reaches_the_command(laptop: Laptop, name: str) -> None:
    script = "trap 'echo stopping; exit 3' TERM; echo begun; while :; do sleep 0.1; done"
    with laptop.start("stack", "run", f"shop_{name}", "sh", "-c", script) as process:
        assert process.stdout.readline() == "begun\n"
        process.terminate()
        assert (process.stdout.read(), process.wait()) == ("stopping\n", 3)


@both
def test_errors_say_why_the_command_has_not_run(cluster: Cluster, laptop: Laptop, name: str) -> None:
    missing = laptop.run("stack", "run", f"shop_{name}", "no-such-program")
    assert (missing.exit, "not found in $PATH" in missing.stderr) == (127, True), missing
    second_writer = laptop.run("stack", "run", f"shop_{name}")
    assert (second_writer.exit, "allows one writer" in second_writer.stderr) == (125, True), second_writer
    wait_until_gone(cluster, name)


@both
def test_job_ends_with_its_killed_client(cluster: Cluster, laptop: Laptop, name: str) -> None:
    with laptop.start("stack", "run", f"shop_{name}", "sh", "-c", "cat; echo begun; sleep 1d") as process:
        process.stdin.close()
        assert process.stdout.readline() == "begun\n"
        assert len(jobs(cluster)) == 1
        process.kill()
    wait_until_gone(cluster, name)


def test_job_ends_with_its_killed_client_although_its_input_is_unread(cluster: Cluster, laptop: Laptop) -> None:
    command = ("stack", "run", "shop_native", "sh", "-c", "sleep 5; echo blocked; sleep 1d")
    with open("/dev/zero") as endless, laptop.start(*command, stdin=endless) as process:
        assert process.stdout.readline() == "blocked\n"
        process.kill()
    wait_until_gone(cluster, "native")


def test_client_reports_a_removed_job(cluster: Cluster, laptop: Laptop) -> None:
    with laptop.start("stack", "run", "shop_native", "sh", "-c", "echo begun; sleep 1d") as process:
        assert process.stdout.readline() == "begun\n"
        cluster.pyswarm("m1", "service", "rm", *jobs(cluster))
        assert ("was removed" in process.stderr.read(), process.wait()) == (True, 125)


def test_build_runs_the_new_code_and_changes_no_service(cluster: Cluster, laptop: Laptop, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM busybox\nCOPY version /\n")
    (tmp_path / "version").write_text("new\n")
    (tmp_path / "compose.yaml").write_text("name: shop\n" + compose_file(HOSTS).replace("image: busybox", "build: ."))
    before = cluster.api("m1").get("/services")
    for name in HOSTS:
        flags = ("--build", "--builder=node", "--compose-file=compose.yaml")  # the release has read standard input
        done = laptop.pyswarm("stack", "run", *flags, name, "cat", "/version", cwd=tmp_path)
        assert done.stdout == "new\n"
    assert cluster.api("m1").get("/services") == before


def tree(folder: Path) -> dict[str, object]:
    return {
        str(path.relative_to(folder)): (
            path.lstat().st_mode,
            os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes(),
        )
        for path in folder.rglob("*")
    }


@both
def test_folder_is_copied_both_ways(cluster: Cluster, laptop: Laptop, name: str, tmp_path: Path) -> None:
    (source := tmp_path / "source").mkdir()
    (source / "empty folder").mkdir(0o700)
    (source / "large").write_bytes(os.urandom(5_000_000))
    (source / "large").chmod(0o751)
    (source / "link").symlink_to("/etc/passwd")
    os.chown(source / "large", 12, 34)
    target = f"shop_{name}"
    laptop.pyswarm("cp", "source", f"{target}:/data", cwd=tmp_path)
    laptop.pyswarm("cp", "-a", "source", f"{target}.1:/renamed", cwd=tmp_path)
    laptop.pyswarm("cp", "source/.", f"{target}:/data", cwd=tmp_path)
    laptop.pyswarm("cp", "source/large", f"{target}:/file", cwd=tmp_path)
    assert shell(laptop, name, "stat -c %u:%g /data/source/large /renamed/large /data/large /file").split() == [
        "0:0",
        "12:34",
        "0:0",
        "0:0",
    ]
    (tmp_path / "existing").mkdir()
    for path, destination, copy in [
        ("/renamed", "new", "new"),
        ("/renamed/", "existing", "existing/renamed"),
        ("/data/source/.", "content", "content"),
    ]:
        laptop.pyswarm("cp", f"{target}:{path}", destination, cwd=tmp_path)
        assert tree(tmp_path / copy) == tree(source), path
    with tarfile.open(fileobj=io.BytesIO(run(laptop, "cp", f"{target}:/file", "-").stdout)) as archive:
        assert archive.getnames() == ["file"]
    docker = ("docker", "-H", f"unix://{DEFAULT_SOCKET}", "cp")
    cluster.host("m1").run(*docker, str(source), f"{target}.1:/by-docker")
    cluster.host("m1").run(*docker, f"{target}.1:/by-docker/.", str(tmp_path / "by-docker"))
    assert tree(tmp_path / "by-docker") == tree(source)


@both
def test_link_does_not_lead_out_of_the_container(laptop: Laptop, name: str, tmp_path: Path) -> None:
    """The hosts see `tmp_path` too."""
    (tmp_path / "of-host").write_text("host")
    shell(
        laptop, name, f"mkdir -p {tmp_path}; echo own >{tmp_path}/own; ln -s /../..{tmp_path} /out; ln -s out/own /own"
    )
    target = f"shop_{name}"
    assert laptop.run("cp", f"{target}:/out/of-host", "stolen", cwd=tmp_path).exit == 1
    laptop.pyswarm("cp", "of-host", f"{target}:/out/written", cwd=tmp_path)
    laptop.pyswarm("cp", "-L", f"{target}:/own", "followed", cwd=tmp_path)
    assert sorted(os.listdir(tmp_path)) == ["followed", "of-host"]
    assert ((tmp_path / "followed").read_text(), shell(laptop, name, f"cat {tmp_path}/written")) == ("own\n", "host")


@both
def test_copy_errors_name_the_path(laptop: Laptop, name: str, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for arguments, text in [
        ((f"shop_{name}:/missing", "."), "/missing"),
        (("file", f"shop_{name}:/missing/file"), "/missing"),
        (("file", f"shop_{name}:/missing/"), "the folder /missing/ does not exist"),
        (("missing", f"shop_{name}:/"), "missing: No such file"),
        ((f"shop_{name}:/etc", "file"), "in place of folder"),
        ((f"shop_{name}x:/etc", "."), f"did you mean shop_{name}"),
    ]:
        refused = laptop.run("cp", *arguments, cwd=tmp_path)
        assert (refused.exit, text in refused.stderr) == (1, True), refused


@spoils_fixtures
def test_job_outlives_its_lease_only_while_its_manager_runs(cluster: Cluster, laptop: Laptop) -> None:
    with laptop.start("stack", "run", "shop_native", "cat") as process:
        wait_for("the job exists", lambda: jobs(cluster))
        time.sleep(LEASE_SECONDS + 5)
        print("alive", file=process.stdin, flush=True)
        assert process.stdout.readline() == "alive\n"
        os.kill(cluster.daemon("m1"), signal.SIGKILL)
        assert ("lost the connection" in process.stderr.read(), process.wait()) == (True, 125)
    wait_for("the leader has removed the job", ignoring_errors(lambda: not jobs(cluster, "m2")), 2 * LEASE_SECONDS)
