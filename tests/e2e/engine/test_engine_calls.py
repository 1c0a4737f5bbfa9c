"""Docker commands whose API calls pyswarm forwards to the node's engine."""

import asyncio
import os
import pty
import termios
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve
from tests.support.servers.engine import PrivateEngine, engine
from tests.support.waiting import eventually

__all__ = ["engine"]
pytestmark = pytest.mark.lab


@pytest.fixture
async def docker(engine: PrivateEngine, tmp_path: Path) -> AsyncIterator[DockerCli]:
    node = FakeNode()
    node.engine_url = engine.url
    async with serve(node, tmp_path / "pyswarm.sock"):
        yield DockerCli(tmp_path / "pyswarm.sock", tmp_path)


@pytest.fixture
async def shell(docker: DockerCli) -> AsyncIterator[str]:
    """Run a container that sleeps, and return its name."""
    await docker("run", "--detach", "--name", "shell", "busybox", "sleep", "1000")
    yield "shell"
    await docker("rm", "--force", "shell")


async def with_input(docker: DockerCli, text: bytes, *arguments: str) -> Result:
    """Run the docker command with `text` on standard input."""
    process = await asyncio.create_subprocess_exec(
        docker.command,
        *arguments,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env=docker.environment,
    )
    stdout, stderr = await asyncio.wait_for(process.communicate(text), 60)
    assert process.returncode is not None
    return Result(process.returncode, stdout.decode(), stderr.decode())


async def test_containers_and_images_are_listed_and_inspected(docker, shell):
    assert (await docker("ps", "--format", "{{.Names}} {{.Image}}")).lines == ["shell busybox"]
    assert (await docker("images", "--format", "{{.Repository}}:{{.Tag}}")).lines == ["busybox:latest"]
    assert (await docker("inspect", "--format", "{{.State.Status}}", shell)).lines == ["running"]
    assert "sleep 1000" in (await docker("top", shell)).stdout
    assert (await docker("stats", "--no-stream", "--format", "{{.Name}}", shell)).lines == ["shell"]
    assert (await docker.run("inspect", "--type", "container", "nosuch")).exit == 1


async def test_exec_returns_output_and_exit_code(docker, shell):
    assert (await docker("exec", shell, "echo", "hello")).stdout == "hello\n"
    failed = await docker.run("exec", shell, "sh", "-c", "echo out; echo err >&2; exit 7")
    assert (failed.exit, failed.stdout, failed.stderr) == (7, "out\n", "err\n")
    assert (await docker.run("exec", "nosuch", "true")).exit == 1


async def test_exec_returns_output_written_after_the_end_of_input(docker, shell):
    text = b"".join(b"line %d\n" % number for number in range(20_000))
    counted = await with_input(docker, text, "exec", "--interactive", shell, "sh", "-c", "wc -c; sleep 0.2; echo end")
    assert counted.stdout.split() == [str(len(text)), "end"]
    echoed = await with_input(docker, text, "exec", "--interactive", shell, "cat")
    assert echoed.stdout.encode() == text


async def test_exec_forwards_input_and_terminal_size(docker, shell):
    """`docker exec -it` only works with a real terminal."""
    controller, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (33, 77))
    process = await asyncio.create_subprocess_exec(
        docker.command,
        "exec",
        "-it",
        shell,
        "sh",
        stdin=terminal,
        stdout=terminal,
        stderr=terminal,
        env=docker.environment,
    )
    os.close(terminal)
    output = bytearray()
    os.set_blocking(controller, False)
    asyncio.get_running_loop().add_reader(controller, lambda: output.extend(_read(controller)))
    try:
        await eventually("the prompt is shown", lambda: b"#" in output)
        os.write(controller, b"stty size; echo tty=$(tty)\n")
        await eventually(
            "the terminal's size and name are shown", lambda: b"33 77" in output and b"tty=/dev/pts/" in output
        )
        os.write(controller, b"exit 5\n")
        assert await asyncio.wait_for(process.wait(), 60) == 5
    finally:
        asyncio.get_running_loop().remove_reader(controller)
        os.close(controller)


def _read(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, 65536)
    except OSError:
        return b""


async def test_followed_log_ends_when_the_container_exits(docker, engine):
    await docker("run", "--detach", "--name", "talker", "busybox", "sh", "-c", "echo one; sleep 1; echo two")
    assert (await docker("logs", "--follow", "talker")).stdout == "one\ntwo\n"
    assert (await docker("wait", "talker")).stdout == "0\n"
    assert (await docker("rm", "talker")).stdout == "talker\n"


async def test_docker_run_forwards_input_and_output(docker):
    assert (await docker("run", "--rm", "busybox", "echo", "hello")).stdout == "hello\n"
    replaced = await with_input(
        docker, b"hello\n", "run", "--rm", "--interactive", "busybox", "sed", "s/hello/good day/"
    )
    assert replaced.stdout == "good day\n"


async def test_files_are_copied_to_and_from_a_container(docker, shell, tmp_path):
    (tmp_path / "there").write_text("and back\n" * 10_000)
    await docker("cp", str(tmp_path / "there"), f"{shell}:/there")
    await docker("cp", f"{shell}:/there", str(tmp_path / "back"))
    assert (tmp_path / "back").read_text() == "and back\n" * 10_000


async def test_events_of_the_engine_are_shown(docker):
    process = await asyncio.create_subprocess_exec(
        docker.command,
        *("events", "--filter", "type=container", "--format", "{{.Action}} {{.Actor.Attributes.name}}"),
        stdout=asyncio.subprocess.PIPE,
        env=docker.environment,
    )
    assert process.stdout is not None
    try:
        seen: list[str] = []
        while not {"start seen", "die seen"} <= set(seen):  # the stream may start after the first events
            seen.clear()
            await docker("run", "--rm", "--name", "seen", "busybox", "true")
            with suppress(TimeoutError):
                while "destroy seen" not in seen:
                    seen.append((await asyncio.wait_for(process.stdout.readline(), 5)).decode().strip())
    finally:
        process.kill()
        await process.wait()


async def test_volumes_are_created_and_removed(docker):
    assert (await docker("volume", "create", "data")).stdout == "data\n"
    assert (await docker("volume", "ls", "--quiet")).lines == ["data"]
    assert (await docker("volume", "rm", "data")).stdout == "data\n"
    assert "Local Volumes" in (await docker("system", "df")).stdout


async def test_image_is_built(docker, tmp_path):
    """Use the engine's old builder, because the docker command may have no BuildKit plugin."""
    docker.environment["DOCKER_BUILDKIT"] = "0"
    (tmp_path / "context").mkdir()
    (tmp_path / "context" / "Dockerfile").write_text("FROM busybox\nCOPY big /\nRUN wc -c < /big > /size\n")
    (tmp_path / "context" / "big").write_bytes(os.urandom(3_000_000))
    built = await docker("build", "--tag", "built", str(tmp_path / "context"))
    assert "Successfully tagged built:latest" in built.stdout
    assert (await docker("run", "--rm", "built", "cat", "/size")).stdout == "3000000\n"
    (tmp_path / "context" / "Dockerfile").write_text("FROM busybox\nRUN exit 7\n")
    assert "returned a non-zero code: 7" in (await docker.run("build", str(tmp_path / "context"))).stderr


async def test_networks_of_the_engine_are_inspected_by_name_or_short_id(docker, shell):
    (short,) = (await docker("network", "ls", "--quiet", "--filter", "name=bridge")).lines
    for ref in ("bridge", short):
        shown = await docker(
            "network", "inspect", ref, "--format", "{{range .Containers}}{{.Name}}{{end}} {{.Options}}"
        )
        assert shown.stdout.startswith("shell map[")
        assert "com.docker.network.bridge.name:docker0" in shown.stdout
