"""The command through real SSH servers, with daemons in this process."""

import asyncio
import hashlib
import json
import os
import random
import shlex
import signal
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import aiohttp
import psutil
import pytest

from core.errors import PyswarmError
from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError
from pyswarm.client.ssh import watchdog
from pyswarm.client.ssh.address import parse_address
from pyswarm.client.ssh.tunnel import Tunnel
from pyswarm.daemon.api.app import make_app
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.node_api import JoinRequest
from tests.support.commands.pyswarm_cli import on_a_terminal
from tests.support.fakes.fake_node import FakeNode
from tests.support.lab.cluster import PYSWARM, ignoring_errors
from tests.support.ports import free_port
from tests.support.servers.counting_relay import calls_in, counting
from tests.support.servers.cutting_relay import CuttingRelay
from tests.support.system.ssh import GROUP, MEMBER, OTHER_USER, PASSWORD, Laptop
from tests.support.waiting import eventually, wait_for

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.programs("ssh", "/usr/sbin/sshd")]

NO_FORWARDING = "DisableForwarding yes"
both_ways = pytest.mark.parametrize("setting", ["DisableForwarding no", NO_FORWARDING])


class Hosts:
    """Hosts that each have an SSH server and a daemon's socket. Unless told otherwise, all serve the same manager."""

    def __init__(self, laptop: Laptop, folder: Path, manager: FakeNode) -> None:
        self.laptop = laptop
        self.manager = manager
        self.daemons: dict[str, Server] = {}
        self.sshd = {}
        self._folder = folder

    async def add(self, name: str, *settings: str, node: FakeNode | None = None) -> str:
        """Return the new host's address."""
        self.sshd[name] = self.laptop.local_sshd(name, *settings)
        await self.start_daemon(name, node)
        return f"ssh://root@{name}{self._folder}/{name}.sock"

    async def start_daemon(self, name: str, node: FakeNode | None = None) -> None:
        self.daemons[name] = Server(make_app(node or self.manager), self._folder / f"{name}.sock", GROUP)
        await self.daemons[name].start()

    async def stop_daemon(self, name: str) -> None:
        await self.daemons.pop(name).stop()

    def tunnels(self, pattern: str = "") -> list[Path]:
        """Return the folders of the laptop's tunnels, or the files in them that match `pattern`."""
        return list(self._folder.glob(f"pyswarm-*/{pattern}"))

    async def run(self, *arguments: str, **more):
        return await asyncio.to_thread(self.laptop.run, *arguments, **more)


@pytest.fixture
def folder():
    """Return a folder with a short path that other users can enter, unlike tmp_path."""
    with TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture
async def hosts(tmp_path, folder, node, cluster):
    hosts = Hosts(Laptop(tmp_path), folder, node)
    hosts.laptop.environment["TMPDIR"] = str(folder)
    yield hosts
    for name in list(hosts.daemons):
        await hosts.stop_daemon(name)
    await eventually(
        "no ssh process and no folder is left", lambda: not hosts.laptop.processes() and not hosts.tunnels()
    )


@both_ways
async def test_member_of_the_group_deploys_with_one_login_and_others_are_refused(hosts, tmp_path, setting):
    m1 = await hosts.add("m1", setting)
    member, other = (("-H", m1.replace("root@", f"{user}@")) for user in (MEMBER, OTHER_USER))
    (tmp_path / "compose.yml").write_text("services: {web: {image: nginx}, db: {image: postgres}}")
    deployed = await hosts.run(*member, "stack", "deploy", "--detach", "-c", "compose.yml", "shop", cwd=tmp_path)
    assert (deployed.exit, hosts.sshd["m1"].logins) == (0, 1), deployed.stderr
    assert f"by {MEMBER} on " in (await hosts.run(*member, "service", "history", "--since", "1", "shop_web")).stdout
    refused = await hosts.run(*other, "service", "ls")
    assert refused.exit == 1
    assert refused.stderr.startswith(f"cannot use the daemon on {OTHER_USER}@m1: permission denied")
    assert f"`usermod -aG {GROUP} {OTHER_USER}`" in refused.stderr


async def test_ping_of_the_login_is_the_only_one(hosts, folder):
    m1 = await hosts.add("m1")
    async with counting(folder / "m1.sock", folder / "far.sock") as trips:
        listed = await hosts.run("-H", m1.replace("m1.sock", "far.sock"), "service", "ls")
    assert (listed.exit, calls_in(trips)) == (0, ["GET /_ping", "GET /services"])


async def test_older_daemon_is_refused_after_the_ping_of_the_login(hosts, folder, monkeypatch):
    m1 = await hosts.add("m1")
    monkeypatch.setattr("pyswarm.daemon.api.handlers.system.GREETING", {})
    async with counting(folder / "m1.sock", folder / "far.sock") as trips:
        refused = await hosts.run("-H", m1.replace("m1.sock", "far.sock"), "service", "ls")
    assert (refused.exit, calls_in(trips)) == (1, ["GET /_ping"])
    assert "is older than this command. Nothing was changed" in refused.stderr

    await hosts.run("context", "create", "shop", m1, await hosts.add("m2"))
    assert (await hosts.run("--context", "shop", "service", "ls")).stderr.count("is older than this command") == 1
    assert (await hosts.run("--context", "shop", "info")).exit == 0


async def test_client_does_not_continue_with_an_older_manager(hosts, monkeypatch):
    monkeypatch.setenv("PATH", hosts.laptop.environment["PATH"])
    addresses = [parse_address(await hosts.add(name)) for name in ("m1", "m2")]
    with closing(Client(Tunnel(addresses, may_prompt=False))) as client:
        await asyncio.to_thread(client.get, "/services")
        monkeypatch.setattr("pyswarm.daemon.api.handlers.system.GREETING", {})
        await hosts.stop_daemon("m1")
        with pytest.raises(PyswarmError, match=r"root@m2.* is older than this command\. Earlier steps"):
            await asyncio.to_thread(client.get, "/services")


async def test_suggested_commands_repeat_the_flag_that_selects_the_cluster(hosts, tmp_path):
    m1 = await hosts.add("m1")
    await hosts.run("context", "create", "shop", m1)
    (tmp_path / "compose.yml").write_text(
        "{services: {web: {image: a, networks: [b]}}, networks: {b: {external: true}}}"
    )
    for flag, variables in ((f"-H {m1} ", {}), ("--context shop ", {}), ("", {"PYSWARM_HOST": m1})):
        deploy = (*flag.split(), "stack", "deploy", "-c", "compose.yml", "shop")
        refused = await hosts.run(*deploy, cwd=tmp_path, environment=variables)
        assert refused.stderr.endswith(f": pyswarm {flag}network create b\n")


async def test_key_that_may_only_run_dial_stdio_is_enough(hosts):
    m1 = await hosts.add("m1")
    forced = f"pyswarm -H unix://{m1.removeprefix('ssh://root@m1')} system dial-stdio"
    (hosts.sshd["m1"].folder / "authorized_keys").write_text(f'restrict,command="{forced}" {hosts.laptop.public_key}')
    assert "Leader" in (await hosts.run("node", "ls", environment={"PYSWARM_HOST": m1})).stdout


async def test_ssh_asks_for_the_host_key_and_the_password_once(hosts):
    m1 = await hosts.add("m1", "PubkeyAuthentication no")
    hosts.laptop.known_hosts.write_text("")
    async with on_a_terminal([PYSWARM, "-H", m1, "node", "ls"], hosts.laptop.environment) as terminal:
        await terminal.shows("Are you sure you want to continue connecting")
        terminal.press(b"yes\n")
        await terminal.shows("password:")
        terminal.press(f"{PASSWORD}\n".encode())
        assert (await terminal.ended(), "Leader" in terminal.text, terminal.text.count("password:")) == (0, True, 1)


async def test_ctrl_c_at_the_password_prompt_ends_the_command_and_removes_its_folder(hosts):
    m1 = await hosts.add("m1", "PubkeyAuthentication no")
    async with on_a_terminal([PYSWARM, "-H", m1, "node", "ls"], hosts.laptop.environment) as terminal:
        await terminal.shows("password:")
        assert [folder.stat().st_mode & 0o777 for folder in hosts.tunnels()] == [0o700]
        terminal.press(b"\x03")
        assert await terminal.ended() == 130
    assert hosts.tunnels() == []


async def test_jump_host_works_and_its_prompt_does_not_outlive_the_command(hosts):
    m1 = await hosts.add("m1")
    hosts.laptop.local_sshd("jump", "PubkeyAuthentication no")
    hosts.laptop.configure("m1", f"ProxyCommand ssh jump {shlex.join(hosts.sshd['m1'].command('-i'))}")
    async with on_a_terminal([PYSWARM, "-H", m1, "node", "ls"], hosts.laptop.environment) as terminal:
        await terminal.shows("root@jump's password:")
        terminal.press(f"{PASSWORD}\n".encode())
        assert await terminal.ended() == 0
    # The shell keeps the terminal open, whose end would hang up on all processes.
    script = ("sh", "-c", '"$@" & echo $!; exec sleep 1d', "sh", PYSWARM, "-H", m1, "node", "ls")
    async with on_a_terminal(script, hosts.laptop.environment) as terminal:
        await terminal.shows("root@jump's password:")
        os.kill(int(terminal.text.split()[0]), signal.SIGKILL)
        await eventually("all ssh processes have ended", lambda: not hosts.laptop.processes())


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
async def test_killed_command_leaves_no_process_and_no_folder(hosts, number):
    with hosts.laptop.start("-H", await hosts.add("m1"), "events") as events:
        await eventually("the tunnel is open", lambda: hosts.tunnels("pyswarm.sock"))
        events.send_signal(number)
        await eventually("all is removed", lambda: not hosts.laptop.processes() and not hosts.tunnels())


async def test_errors_have_the_words_of_ssh_and_say_what_to_do(hosts):
    async def error(host: str) -> str:
        refused = await hosts.run("-H", host, "version")
        assert (refused.exit, refused.stdout) == (1, "")
        return refused.stderr

    m1 = await hosts.add("m1")
    await hosts.stop_daemon("m1")
    assert "cannot use the daemon on root@m1: Cannot connect to the pyswarm daemon" in await error(m1)
    hosts.laptop.local_sshd("m1", "SetEnv PATH=/none")
    assert "pyswarm is not installed there" in await error(m1)
    hosts.laptop.local_sshd("m1", "PubkeyAuthentication no", "PasswordAuthentication no")
    assert "Permission denied (keyboard-interactive).\nCheck the user name" in await error(m1)
    hosts.laptop.known_hosts.write_text("")
    assert "Host key verification failed.\nRun `ssh root@m1` once in a terminal" in await error(m1)
    hosts.laptop.known_hosts.write_text(f"m1 {hosts.laptop.public_key}")
    assert "Host key verification failed.\nThe host key has changed." in await error(m1)


async def test_changed_host_key_stops_node_add_before_any_host_is_changed(hosts):
    m1, w1, w2 = [await hosts.add(name) for name in ("m1", "w1", "w2")]
    lines = hosts.laptop.known_hosts.read_text().splitlines(keepends=True)
    hosts.laptop.known_hosts.write_text("".join([*lines[:2], f"w2 {hosts.laptop.public_key}"]))
    refused = await hosts.run("-H", m1, "node", "add", w1, w2)
    assert refused.exit == 1
    assert refused.stderr.startswith("w1: logging in\nw2: logging in\ncannot log in to root@w2: ")
    assert "The host key has changed" in refused.stderr


async def test_users_own_settings_for_logins_do_not_disturb(hosts):
    m1 = await hosts.add("m1")
    sharing = ("ControlMaster auto", f"ControlPath {hosts.laptop.folder}/shared", "ControlPersist 1h")
    forward = ("LocalForward /none/local /none/remote", "ExitOnForwardFailure yes")
    hosts.laptop.configure("m1", *sharing, *forward, "RemoteCommand false", "RequestTTY force")
    long_folder = hosts.laptop.folder / ("x" * 100)
    long_folder.mkdir()
    assert "Leader" in (await hosts.run("-H", m1, "node", "ls", environment={"TMPDIR": str(long_folder)})).stdout


@asynccontextmanager
async def users_own_login(hosts: Hosts, name: str):
    """Keep a login open that other calls of ssh can share."""
    control = hosts.laptop.environment["TMPDIR"] + "/shared"
    hosts.laptop.configure(name, "ControlMaster auto", f"ControlPath {control}-%r-%%")
    ssh = [hosts.laptop.folder / "bin/ssh", "-N", f"root@{name}"]
    with subprocess.Popen(ssh, stdin=subprocess.DEVNULL) as login:  # noqa: ASYNC220
        try:
            await eventually("the user has logged in", Path(f"{control}-root-%").exists)
            yield login
        finally:
            login.kill()


def listening_sockets(pid: int) -> int:
    return len({found.laddr for found in psutil.Process(pid).net_connections("unix") if found.laddr})


async def test_commands_share_the_users_open_login_and_leave_nothing_in_it(hosts):
    m1 = await hosts.add("m1")
    async with users_own_login(hosts, "m1") as login:
        for _ in range(2):
            assert "Leader" in (await hosts.run("-H", m1, "node", "ls")).stdout
        with hosts.laptop.start("-H", m1, "events") as events:
            await eventually("the tunnel is open", lambda: listening_sockets(login.pid) == 2)
            events.kill()
        await eventually("only the control socket is left", lambda: listening_sockets(login.pid) == 1)
        assert (hosts.sshd["m1"].logins, login.poll()) == (1, None)
    assert "Leader" in (await hosts.run("-H", m1, "node", "ls")).stdout, "the killed ssh has left its socket"


async def test_command_logs_in_if_the_users_open_login_does_not_reach_the_daemon(hosts):
    m1 = await hosts.add("m1", NO_FORWARDING)
    async with users_own_login(hosts, "m1"):
        assert "Leader" in (await hosts.run("-H", m1, "node", "ls")).stdout
    assert hosts.sshd["m1"].logins == 2


@asynccontextmanager
async def keeping_logins(hosts: Hosts):
    """Use the default time for logins. At the end of the block, let this time pass."""
    del hosts.laptop.environment["PYSWARM_SSH_PERSIST"]
    yield
    await eventually("all logins have expired", lambda: let_time_pass(hosts) or not hosts.tunnels())


def let_time_pass(hosts: Hosts) -> None:
    """End the `sleep` of each kept login's expiry."""
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            if process.name() == "sleep" and process.environ().get("HOME") == str(hosts.laptop.folder):
                process.terminate()


@both_ways
async def test_further_commands_need_no_login_and_no_password(hosts, setting):
    m1, m2 = [await hosts.add(name, setting, "PubkeyAuthentication no") for name in ("m1", "m2")]
    async with keeping_logins(hosts):
        script = ("sh", "-c", '"$@"; exec sleep 1d', "sh", PYSWARM, "-H", m1, "node", "ls")
        async with on_a_terminal(script, hosts.laptop.environment) as terminal:
            await terminal.shows("password:")
            terminal.press(f"{PASSWORD}\n".encode())
            await terminal.shows("Leader")
            for _ in range(2):
                assert "Leader" in (await hosts.run("-H", m1, "node", "ls")).stdout
            assert hosts.sshd["m1"].logins == 1
            assert [folder.parent.stat().st_mode & 0o777 for folder in hosts.tunnels("control")] == [0o700]
            assert "Permission denied" in (await hosts.run("-H", m2, "node", "ls")).stderr


@pytest.mark.parametrize(("persist", "logins", "kept"), [("", 2, 0), ("5m", 1, 1)])
async def test_ci_job_leaves_no_login_unless_it_asks_for_one(hosts, persist: str, logins: int, kept: int):
    m1 = await hosts.add("m1")
    async with keeping_logins(hosts):
        hosts.laptop.environment |= {"CI": "true", "PYSWARM_SSH_PERSIST": persist}
        for _ in range(2):
            assert "Leader" in (await hosts.run("-H", m1, "node", "ls")).stdout
        assert (hosts.sshd["m1"].logins, len(hosts.tunnels("control"))) == (logins, kept)


async def test_login_expires_but_not_while_a_command_uses_it(hosts):
    m1 = await hosts.add("m1")
    hosts.laptop.environment["PYSWARM_SSH_PERSIST"] = "1s"
    with hosts.laptop.start("-H", m1, "events") as first:
        await eventually("the login is offered", lambda: hosts.tunnels("works"))
        with hosts.laptop.start("-H", m1, "events") as second:
            await eventually("both commands use it", lambda: len(hosts.tunnels("user.*")) == 2)
            first.kill()
            await asyncio.sleep(2.5)
            assert (second.poll(), len(hosts.tunnels("control")), hosts.sshd["m1"].logins) == (None, 1, 1)
            second.kill()
    await eventually("the login has ended", lambda: not hosts.laptop.processes() and not hosts.tunnels())


async def test_command_logs_in_again_if_the_kept_login_has_ended(hosts):
    m1 = await hosts.add("m1")
    async with keeping_logins(hosts):
        await hosts.run("-H", m1, "node", "ls")
        (control,) = hosts.tunnels("control")
        await asyncio.to_thread(
            subprocess.run, ["ssh", "-F", os.devnull, "-S", control, "-O", "exit", "m1"], check=True
        )
        for _ in range(2):
            assert "Leader" in (await hosts.run("-H", m1, "node", "ls")).stdout
    assert hosts.sshd["m1"].logins == 2


async def test_refused_connection_names_a_limit_of_logins(hosts):
    hosts.laptop.configure("m1", "HostName 127.0.0.1", f"Port {free_port()}", "ProxyCommand none")
    assert "`ufw limit ssh`" in (await hosts.run("-H", "ssh://m1", "node", "ls")).stderr


async def test_completion_logs_in_but_never_prompts(hosts):
    words = {"_PYSWARM_COMPLETE": "bash_complete", "COMP_WORDS": "pyswarm --context shop node rm s", "COMP_CWORD": "-1"}
    await hosts.run("context", "create", "shop", await hosts.add("m1"))
    assert (await hosts.run(environment=words)).stdout == "plain,self\n"
    hosts.laptop.local_sshd("m1", "PubkeyAuthentication no")
    async with on_a_terminal([PYSWARM], hosts.laptop.environment | words) as terminal:
        assert (await terminal.ended(), terminal.text.strip()) == (0, "")


async def test_context_skips_hosts_that_are_no_working_managers_and_remembers_the_one_that_is(hosts):
    worker = FakeNode()
    await worker.join(JoinRequest(remote_addrs=("10.231.0.1:2377",)))
    hosts.laptop.configure("silent", "ProxyCommand sh -c 'while read -r line; do :; done'")
    addresses = [await hosts.add("stopped"), await hosts.add("worker", node=worker), await hosts.add("m1")]
    await hosts.stop_daemon("stopped")
    await hosts.run("context", "create", "shop", "ssh://silent", *addresses)
    for _ in range(2):
        assert "Leader" in (await hosts.run("--context", "shop", "node", "ls")).stdout
    assert [server.logins for server in hosts.sshd.values()] == [1, 1, 2]

    await hosts.stop_daemon("m1")
    hosts.laptop.configure("silent", "ProxyCommand false")
    refused = await hosts.run("--context", "shop", "node", "ls")
    assert refused.exit == 1
    for reason in ("cannot log in to silent", "on root@stopped: Cannot connect", "not a swarm manager", "on root@m1"):
        assert reason in refused.stderr


async def test_context_refuses_a_host_that_now_manages_another_cluster(hosts):
    await hosts.run("context", "create", "shop", await hosts.add("m1"), "ssh://off")
    assert (await hosts.run("--context", "shop", "node", "ls")).exit == 0
    (last,) = hosts.laptop.folder.glob(".config/pyswarm/contexts/shop.last")
    last.write_text(last.read_text().strip() + "-before")
    assert "it now belongs to another cluster" in (await hosts.run("--context", "shop", "node", "ls")).stderr
    await hosts.run("context", "update", "shop")
    assert (await hosts.run("--context", "shop", "node", "ls")).exit == 0


@both_ways
async def test_client_continues_after_a_restart_of_the_daemon_without_a_second_login(hosts, monkeypatch, setting):
    monkeypatch.setenv("PATH", hosts.laptop.environment["PATH"])
    with closing(Client(await hosts.add("m1", setting))) as client:
        assert await asyncio.to_thread(client.is_up)
        await hosts.stop_daemon("m1")
        await asyncio.to_thread(wait_for, "the client finds no daemon", ignoring_errors(lambda: not client.is_up()))
        await hosts.start_daemon("m1")
        assert await asyncio.to_thread(client.is_up)
    assert hosts.sshd["m1"].logins == 1


@pytest.mark.nightly
@both_ways
async def test_context_leaves_a_host_whose_daemon_is_silent(hosts, folder, monkeypatch, setting):
    monkeypatch.setenv("PATH", hosts.laptop.environment["PATH"])
    monkeypatch.setattr(watchdog, "SILENCE", 3)
    first, second = await hosts.add("m1", setting), await hosts.add("m2", setting)
    addresses = [parse_address(first.replace("m1.sock", "relay.sock")), parse_address(second)]
    with closing(CuttingRelay(f"{folder}/relay.sock", f"{folder}/m1.sock")) as relay:
        with closing(Client(Tunnel(addresses))) as client:
            await asyncio.to_thread(client.get, "/nodes")
            assert "@m1" in client.host
            relay.stall()
            await asyncio.to_thread(client.get, "/nodes")
            assert client.host == second
        with closing(Client(Tunnel(addresses))) as later:
            await asyncio.to_thread(later.get, "/nodes")
            assert later.host == second


@pytest.mark.nightly
async def test_context_waits_for_a_stalled_daemon_if_no_other_host_works(hosts, folder):
    stalled = (await hosts.add("m1")).replace("m1.sock", "relay.sock")
    await hosts.run("context", "create", "shop", stalled, "ssh://off")
    with closing(CuttingRelay(f"{folder}/relay.sock", f"{folder}/m1.sock")) as relay:
        relay.stall()
        listing = asyncio.create_task(hosts.run("--context", "shop", "node", "ls"))
        await eventually("the second login", lambda: hosts.sshd["m1"].logins == 2)
        relay.resume()
        assert "Leader" in (await listing).stdout


async def test_limit_of_sessions_is_explained(hosts, monkeypatch):
    monkeypatch.setenv("PATH", hosts.laptop.environment["PATH"])
    with (
        closing(Client(await hosts.add("m1", NO_FORWARDING, "MaxSessions 2"))) as client,
        await asyncio.to_thread(client.open_raw),
        await asyncio.to_thread(client.open_raw),
        pytest.raises(PyswarmError, match="raise MaxSessions"),
    ):
        await asyncio.to_thread(client.get, "/nodes")
    assert hosts.sshd["m1"].logins == 1


async def test_dashboard_continues_with_another_manager(hosts):
    await hosts.run("context", "create", "shop", await hosts.add("m1"), await hosts.add("m2"))
    port = free_port()
    base = f"http://127.0.0.1:{port}"
    async with AsyncExitStack() as stack:
        dashboard = stack.enter_context(hosts.laptop.start("--context", "shop", "dashboard", "--port", str(port)))
        stack.callback(dashboard.terminate)
        token = (await asyncio.to_thread(dashboard.stdout.readline)).strip().partition("#")[2]
        session = await stack.enter_async_context(aiohttp.ClientSession())
        key = (await (await session.post(f"{base}/session", json={"token": token})).json())["key"]
        tab = await stack.enter_async_context(session.ws_connect(f"{base}/live", headers={"Origin": base}))
        await tab.send_json({"key": key, "page": "/"})
        await tab.receive()
        await hosts.stop_daemon("m1")
        await hosts.run("--context", "shop", "service", "create", "--detach", "--name", "created-later", "nginx")
        while "created-later" not in json.dumps(await tab.receive_json()):
            pass


@both_ways
async def test_large_upload_arrives_and_a_refusal_keeps_its_reason(hosts, monkeypatch, setting):
    monkeypatch.setenv("PATH", hosts.laptop.environment["PATH"])
    chunks = [random.randbytes(1 << 20)] * 8
    digest = f"sha256:{hashlib.sha256(b''.join(chunks)).hexdigest()}"
    with closing(Client(await hosts.add("m1", setting))) as client:
        with pytest.raises(ApiError, match="digest"):
            await asyncio.to_thread(client.put, "/pyswarm/blobs/none", chunks, {})
        await asyncio.to_thread(client.put, f"/pyswarm/blobs/{digest}", chunks, {})
        assert not (await asyncio.to_thread(client.post, "/pyswarm/blobs/missing", {"Digests": [digest]}))["Missing"]
