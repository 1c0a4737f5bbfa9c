"""The daemon starts, replaces, restarts and ends its relay, the process that serves the published ports.

If a relay already runs, the daemon takes it over. The plan lists the ports, tasks and nodes that a relay serves.
"""

import asyncio
import json
import os
import signal
import stat
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from core.errors import FailedPrecondition, InvalidArgument, Unavailable
from core.model import IngressAck, IngressNetwork, IngressState, Protocol, PublishedPort
from ingress import control
from ingress.channel import Channel
from ingress.client import LONGEST_PATH, RelayPorts, end_relay
from ingress.control import Settings, pack
from ingress.plan import EMPTY, difference, to_json
from ingress.process import spawn
from tests.support.ports import free_port
from tests.support.servers.relays import Relays, Server, ask, pid_of, published, relays, runs
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def cluster() -> AsyncIterator[Relays]:
    async with relays() as started:
        yield started


def environment(pid: int) -> bytes:
    return Path(f"/proc/{pid}/environ").read_bytes()


def exists(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


async def test_new_daemon_takes_over_a_running_relay(cluster: Relays) -> None:
    port = free_port()
    ports = await cluster.start(2)
    await cluster.apply(published(1, port, await Server("a", 2).start()))
    pid = await pid_of(ports)
    await ports.stop()
    assert await ask(2, port) == "a"
    again = await cluster.start(2)
    assert await pid_of(again) == pid
    assert await ask(2, port) == "a"
    await cluster.apply(published(2, port, await Server("b", 2).start()))
    assert await ask(2, port) == "b"


DAEMON = """
import asyncio, sys
from pathlib import Path
from tests.support.servers.relays import Relays
from tests.support.data.certificates import Issuer

async def main():
    cluster = Relays(Path(sys.argv[1]))
    cluster.relay_port = int(sys.argv[2])
    await cluster.start(2)
    print("up", flush=True)
    await asyncio.sleep(3600)

asyncio.run(main())
"""


async def test_relay_survives_when_its_daemon_is_killed(cluster: Relays) -> None:
    arguments = [sys.executable, "-c", DAEMON, str(cluster.folder), str(cluster.relay_port)]
    daemon = subprocess.Popen(arguments, stdout=subprocess.PIPE, start_new_session=True)  # noqa: ASYNC220
    assert daemon.stdout is not None
    while (await asyncio.to_thread(daemon.stdout.readline)).strip() != b"up":
        assert daemon.poll() is None
    channel = await Channel.connect(cluster.path(2), lambda _: None)
    pid = channel.relay_pid
    os.killpg(daemon.pid, signal.SIGKILL)
    daemon.wait()
    assert daemon.stdout.read() is not None  # `read` would wait forever if the relay kept the daemon's output open
    assert (await channel.call("hello"))["version"] == control.VERSION
    channel.close()
    assert await pid_of(await cluster.start(2)) == pid


async def test_killed_relay_is_restarted_and_serves_its_ports_again(cluster: Relays) -> None:
    port = free_port()
    ports = await cluster.start(2)
    await cluster.apply(published(1, port, await Server("a", 2).start()))
    first = await pid_of(ports)
    os.kill(first, signal.SIGKILL)
    while True:
        try:
            if await ask(2, port) == "a":
                break
        except OSError:
            await asyncio.sleep(0.02)
    assert await pid_of(ports) != first
    assert not exists(first)  # not even as a zombie


async def test_new_state_is_applied_after_the_relay_has_been_restarted(cluster: Relays) -> None:
    port = free_port()
    ports = await cluster.start(2)
    os.kill(await pid_of(ports), signal.SIGKILL)
    state = published(5, port, await Server("a", 2).start())
    while True:
        try:
            assert await ports.apply(state) == IngressAck(5)
            break
        except Unavailable:
            await asyncio.sleep(0.02)
    assert await ask(2, port) == "a"


async def test_sctp_port_has_an_error_until_the_kernel_forwards_it(
    cluster: Relays, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def forward(*arguments: object) -> None: ...

    acks: list[IngressAck] = []
    ports = cluster.ports[2] = cluster.make(2, on_ports=acks.append)
    await ports.start()
    state = IngressState(1, (PublishedPort("service", Protocol.SCTP, 9000),), ("node2",))
    (error,) = (await ports.apply(state)).errors
    assert "port 9000/sctp cannot be served: only the kernel forwards SCTP" in error.message
    monkeypatch.setattr(ports.kernel, "apply", forward)
    await ports.use_network(IngressNetwork("bridge", "device", {}, {}))
    assert acks == [IngressAck(1)]
    assert await ports.apply(replace(state, version=2)) == IngressAck(2)
    await ports.use_network(None)
    assert acks[1:] == [IngressAck(2, (error,))]


async def test_change_of_the_forwarding_does_not_acknowledge_a_state_that_the_relay_does_not_have(
    cluster: Relays, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def forward(*arguments: object) -> None: ...

    acks: list[IngressAck] = []
    ports = cluster.ports[2] = cluster.make(2, on_ports=acks.append)
    await ports.start()
    monkeypatch.setattr(ports.kernel, "apply", forward)
    state = IngressState(1, (PublishedPort("service", Protocol.SCTP, 9000),), ("node2",))
    await ports.apply(state)
    applying = asyncio.create_task(ports.apply(replace(state, version=2)))
    await asyncio.sleep(0)  # `apply` sends the plan, and waits for the relay's response
    await ports.use_network(IngressNetwork("bridge", "device", {}, {}))
    assert acks == [IngressAck(0)]
    assert await applying == IngressAck(2)


async def test_stop_with_kill_ends_the_relay_and_its_connections(cluster: Relays) -> None:
    port = free_port()
    ports = await cluster.start(2)
    await cluster.apply(published(1, port, await Server("a", 2).start()))
    pid = await pid_of(ports)
    reader, writer = await asyncio.open_connection("127.0.0.2", port)
    assert await reader.readline() == b"a\n"
    await ports.stop(kill=True)
    assert not runs(pid)
    assert not cluster.path(2).exists()
    with pytest.raises(ConnectionError):
        await ask(2, port)
    writer.close()


@pytest.mark.parametrize("length", [1, LONGEST_PATH + 1])
async def test_ending_a_missing_relay_does_nothing(tmp_path: Path, length: int) -> None:
    await end_relay(tmp_path / ("r" * length))


async def test_socket_of_a_killed_relay_is_replaced(cluster: Relays) -> None:
    ports = await cluster.start(2)
    pid = await pid_of(ports)
    await ports.stop()
    os.kill(pid, signal.SIGKILL)
    await eventually("the relay is dead", lambda: not runs(pid))
    assert cluster.path(2).exists()
    assert await pid_of(await cluster.start(2)) != pid


async def test_failed_start_reports_the_reason(cluster: Relays) -> None:
    ports = RelayPorts(cluster.folder / "missing" / "relay.sock", cluster.issuer.credentials("node2"))
    with pytest.raises(Unavailable, match=r"the relay does not start: .*No such file"):
        await ports.start()


async def test_a_path_too_long_for_a_socket_is_refused(cluster: Relays) -> None:
    ports = RelayPorts(cluster.folder / ("x" * 120), cluster.issuer.credentials("node2"))
    with pytest.raises(InvalidArgument, match="is too long: a socket's path"):
        await ports.start()


async def test_second_relay_with_the_same_control_socket_ends_with_an_error(cluster: Relays) -> None:
    await cluster.start(2)
    command = [sys.executable, "-m", "ingress.relay", "--control", str(cluster.path(2))]
    second = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)
    assert second.returncode == 1
    assert "another relay is controlled through" in second.stdout


async def test_relay_has_its_keys_only_in_memory(cluster: Relays) -> None:
    ports = await cluster.start(2)
    pid = await pid_of(ports)
    assert stat.S_IMODE(cluster.path(2).stat().st_mode) == 0o600
    assert [path.name for path in cluster.folder.iterdir()] == ["relay2.sock"]
    process = Path(f"/proc/{pid}")
    assert b"PRIVATE" not in (process / "cmdline").read_bytes() + (process / "environ").read_bytes()
    assert not [file for file in (process / "fd").iterdir() if "certificate" in os.readlink(file)]


async def test_relay_loads_no_large_library_and_inherits_no_file(cluster: Relays) -> None:
    secret = os.open(cluster.folder / "inherited", os.O_CREAT | os.O_RDWR)
    os.set_inheritable(secret, True)
    ports = await cluster.start(2)
    process = Path(f"/proc/{await pid_of(ports)}")
    os.close(secret)
    assert not [file for file in (process / "fd").iterdir() if "inherited" in os.readlink(file)]
    assert os.getsid(int(process.name)) == int(process.name)
    maps = (process / "maps").read_text()
    assert not [name for name in ("grpc", "cryptography", "uvloop", "aiohttp", "google") if f"/{name}" in maps]


async def call(path: Path, name: str, **arguments: object) -> control.Message:
    channel = await Channel.connect(path, lambda _: None)
    try:
        return await channel.call(name, **arguments)
    finally:
        channel.close()


async def test_change_based_on_another_version_of_the_plan_is_refused(cluster: Relays) -> None:
    await cluster.start(2)
    change = to_json(difference(EMPTY, EMPTY._replace(version=3)))
    with pytest.raises(FailedPrecondition, match="has version 0 of the plan, not 2"):
        await call(cluster.path(2), "plan", base=2, change=change)


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("nonsense", {}),
        ("plan", {}),
        ("plan", {"base": None, "change": {"version": 1}}),
        ("tls", {"key": "k", "certificate": "c", "root": "r", "cluster_id": "x"}),
        ("tls", {"key": 1}),
        ("stop", {"drain": -1}),
        ("stop", {"drain": "now"}),
    ],
)
async def test_invalid_call_is_refused_and_changes_nothing(
    cluster: Relays, name: str, arguments: dict[str, object]
) -> None:
    port = free_port()
    await cluster.start(2)
    await cluster.apply(published(1, port, await Server("a", 2).start()))
    with pytest.raises(FailedPrecondition):
        await call(cluster.path(2), name, **arguments)
    assert await ask(2, port) == "a"


async def test_garbage_on_the_control_socket_changes_nothing(cluster: Relays) -> None:
    port = free_port()
    await cluster.start(2)
    await cluster.apply(published(1, port, await Server("a", 2).start()))
    loop = asyncio.get_running_loop()
    path = str(cluster.path(2))

    async def send(data: bytes) -> None:
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(data)
        writer.write_eof()
        await reader.read()
        writer.close()

    # Hypothesis also tries words from the source code. "stop" is left out, because it would end the relay.
    texts = st.text(max_size=8).filter(lambda text: text != "stop")
    objects = st.dictionaries(st.sampled_from(["call", "base", "change", "x"]), texts | st.none())

    @settings(max_examples=60, suppress_health_check=list(HealthCheck))
    @given(st.binary(max_size=300) | objects.map(pack) | st.text(max_size=50).map(json.dumps).map(framed))
    def send_garbage(data: bytes) -> None:
        asyncio.run_coroutine_threadsafe(send(data), loop).result()

    await asyncio.to_thread(send_garbage)
    await send(b"\xff\xff\xff\xff")  # the length exceeds the limit: the relay closes the connection
    assert await ask(2, port) == "a"


def framed(text: str) -> bytes:
    return len(text.encode()).to_bytes(4, "big") + text.encode()


@pytest.mark.parametrize(("result", "in_scope"), [('shift 6; exec "$@"', True), ("echo refused; exit 1", False)])
async def test_relay_gets_a_systemd_scope_if_systemd_permits_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, result: str, in_scope: bool
) -> None:
    program = tmp_path / "systemd-run"
    program.write_text(f'#!/bin/sh\necho "$@" > {tmp_path}/called\nexport IN_SCOPE=yes\n{result}\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr("ingress.process._SYSTEMD", tmp_path)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    socket = tmp_path / "relay.sock"
    pid = await spawn(socket, Settings("127.0.0.2", "127.0.0.2", free_port()))
    try:
        assert (tmp_path / "called").read_text().startswith("--scope ")
        assert (b"IN_SCOPE=yes" in environment(pid)) == in_scope
    finally:
        await end_relay(socket)
