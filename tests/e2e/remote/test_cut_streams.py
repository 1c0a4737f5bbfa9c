"""Each stream is cut on each way: the command fails with a message, and the container sees no complete input.

A relay counts the bytes on the wire, which include headers. So a cut after as many bytes as the data has loses only its
last part. The unit tests cut at each single byte.
"""

import os
import socket
import subprocess
import sys
import tarfile
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from typing import NamedTuple

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET, HOST_VARIABLE, TOKEN_VARIABLE
from tests.support.lab.cluster import new_hosts
from tests.support.lab.laptops import enable_gateway, new_token
from tests.support.lab.one_offs import SERVICES, deploy_shop, jobs
from tests.support.servers.cutting_relay import CuttingRelay
from tests.support.servers.versions import PROJECT, unpack_last_release
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]

SIZE = 1_000_000
DATA = os.urandom(SIZE)
START = 25_000
"""More bytes than a login and the calls before a stream need, and fewer than its first frame has."""
IMPORT = ("sh", "-c", "trap '' HUP TERM; cat | (cat >/data/input; touch /data/committed)")
PYSWARM = (sys.executable, "-P", "-m", "pyswarm")
CLIENT_WAYS = ["socket", "ssh", "gateway"]

client_ways = pytest.mark.parametrize("way", CLIENT_WAYS, indirect=True)
all_ways = pytest.mark.parametrize("way", [*CLIENT_WAYS, "node"], indirect=True)
both_executors = pytest.mark.parametrize("way", ["socket", "node"], indirect=True)
exec_and_run = pytest.mark.parametrize("command", [("exec", "-i"), ("stack", "run")], ids=["exec", "run"])


class Way(NamedTuple):
    relay: CuttingRelay
    environment: dict[str, str]
    executor: str = "engine"
    program: tuple[str, ...] = PYSWARM

    @property
    def service(self):
        return f"shop_{self.executor}"

    def start(self, *words):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen([*self.program, *words], env=self.environment, **pipes)

    def run(self, *words, input=b""):
        command = [*self.program, *words]
        return subprocess.run(command, env=self.environment, input=input, capture_output=True, timeout=60)

    def output(self, *words, input=b""):
        done = self.run(*words, input=input)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def check_fails(self, position, *words, input=b""):
        with self.relay.cutting_after(position):
            done = self.run(*words, input=input)
        assert done.returncode != 0, f"a cut after {position} bytes is a success"
        assert b"lost" in done.stderr, done.stderr
        return done


def positions(size=SIZE):
    return (START, size // 2, size)


@pytest.fixture(scope="module")
def cluster():
    with new_hosts(1, 1, native=["w1"]) as made:
        yield made


@pytest.fixture(scope="module")
def node_relay(cluster):
    """Form the cluster. All connections from w1 to its manager pass the relay."""
    manager = cluster.host("m1").address
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect((manager, 2377))
        own_address, _ = probe.getsockname()
    with closing(CuttingRelay((own_address, 0), (manager, 2377))) as relay:
        rule = f"OUTPUT -p tcp -d {manager} --dport 2377 -j DNAT --to {own_address}:{relay.address[1]}"
        cluster.host("w1").run("iptables", "-t", "nat", "-A", *rule.split())
        cluster.form()
        deploy_shop(cluster)
        enable_gateway(cluster)
        yield relay


@pytest.fixture(scope="module")
def ways(cluster, node_relay, tmp_path_factory):
    folder = tmp_path_factory.mktemp("ways")
    manager = cluster.host("m1")
    laptop = Laptop(folder)
    engine = f"unix://{manager.path('/run/docker.sock')}"
    common = laptop.environment | {"PYTHONPATH": str(PROJECT), "DOCKER_HOST": engine}
    with ExitStack() as stack:
        sshd = stack.enter_context(laptop.sshd(manager))
        local = CuttingRelay(str(folder / "socket"), str(manager.path(DEFAULT_SOCKET)))
        ssh = CuttingRelay(("127.0.0.1", 0), (manager.address, 22))
        gateway = CuttingRelay(("127.0.0.1", 0), (manager.address, 2376))
        for relay in (local, ssh, gateway):
            stack.callback(relay.close)
        laptop.configure("m1", "HostName 127.0.0.1", f"Port {ssh.address[1]}")
        cluster.pyswarm("m1", "user", "add", "ops", "--grant", "admin")
        link = replace(new_token(cluster, "ops"), host="127.0.0.1", port=gateway.address[1], addresses=())
        yield {
            "socket": Way(local, common | {HOST_VARIABLE: f"unix://{local.address}"}),
            "ssh": Way(ssh, common | {HOST_VARIABLE: sshd.url}),
            "gateway": Way(gateway, common | {TOKEN_VARIABLE: link.text}),
            "node": Way(node_relay, common | {HOST_VARIABLE: cluster.api("m1").host}, "native"),
        }


@pytest.fixture
def way(ways, request):
    return ways[request.param]


def shell(cluster, way, script):
    """Run a script in the service's container, as soon as its node is connected."""

    def attempt():
        words = ("docker", "-H", f"unix://{DEFAULT_SOCKET}", "exec", f"{way.service}.1", "sh", "-c", script)
        done = cluster.host("m1").run(*words, check=False)
        return done if done.returncode == 0 else None

    return wait_for(f"`{script}` succeeds", attempt).stdout


def has_committed(cluster, way):
    """Wait until IMPORT has ended, and return whether it has seen the end of its input."""
    host = cluster.host(SERVICES[way.executor])
    wait_for("the job is gone", lambda: not jobs(cluster) and len(cluster.containers(host.name, all=True)) == 1)
    wait_for("the import has ended", lambda: not any("committed" in line for line in host.processes().values()))
    return b"committed" in shell(cluster, way, "ls /data; rm -f /data/committed /data/input")


@all_ways
@exec_and_run
def test_cut_output_is_an_error(way, command):
    for position in positions():
        done = way.check_fails(position, *command, way.service, "head", "-c", str(SIZE), "/dev/urandom")
        assert done.returncode == (255 if "exec" in command else 125)


@all_ways
@exec_and_run
def test_cut_input_has_no_end(cluster, way, command):
    for position in positions():
        way.check_fails(position, *command, way.service, *IMPORT, input=DATA)
        assert not has_committed(cluster, way), position
    way.output(*command, way.service, *IMPORT, input=DATA)
    assert has_committed(cluster, way)


@all_ways
def test_cut_copy_keeps_the_old_file(cluster, way, tmp_path):
    new = tmp_path / "new"
    new.write_bytes(DATA)
    old = tmp_path / "old"
    old.write_text("old")
    way.output("cp", new, f"{way.service}:/new")
    shell(cluster, way, "printf old >/old")
    for position in positions():
        way.check_fails(position, "cp", f"{way.service}:/new", old)
        assert old.read_text() == "old"
        way.check_fails(position, "cp", new, f"{way.service}:/old")
        assert shell(cluster, way, "head -c 9 /old") == b"old"


@all_ways
def test_cut_log_is_an_error(cluster, way):
    shell(cluster, way, f"head -c {SIZE // 2} /dev/urandom | base64 -w 9999 >/proc/1/fd/1")
    words = ("service", "logs", "--raw", "--tail=60", way.service)
    for position in positions(len(way.output(*words))):
        way.check_fails(position, *words)
        shell(cluster, way, "true")  # the cut has also ended the node's session


def import_image(cluster, name, folder):
    (folder / "data").write_bytes(os.urandom(SIZE))
    with tarfile.open(folder / "image.tar", "w") as archive:
        archive.add(folder / "data", "data")
    cluster.host("m1").run("docker", "import", "-", name, input=(folder / "image.tar").read_bytes())


@client_ways
def test_cut_push_stores_no_image(cluster, way, tmp_path):
    import_image(cluster, "half", tmp_path)
    for position in positions():
        way.check_fails(position, "image", "push", "half")
    assert "half" not in [image["Name"] for image in cluster.api("m1").get("/pyswarm/images")]


@client_ways
def test_cut_backup_keeps_the_old_file(cluster, way, tmp_path):
    import_image(cluster, "whole", tmp_path)
    way.output("image", "push", "whole")
    file = tmp_path / "backup"
    words = ("backup", "--force", "--with-images", "--passphrase-file=-", file)
    way.output(*words, input=b"correct horse battery")
    old = file.read_bytes()
    for position in positions(len(old)):
        way.check_fails(position, *words, input=b"correct horse battery")
        assert file.read_bytes() == old


@both_executors
@exec_and_run
def test_command_may_close_its_output_early(way, command):
    done = way.run(*command, way.service, "sh", "-c", "echo early; exec <&- >&- 2>&-; sleep 1; exit 7", input=DATA)
    assert (done.returncode, done.stdout, done.stderr) == (7, b"early\n", b"")


@both_executors
@exec_and_run
def test_output_is_complete_if_its_reader_pauses_at_the_commands_end(cluster, way, command):
    """`dd` fills all buffers until `timeout` ends it. Its input's position says how much it has written."""
    block = 4096
    write = f"timeout 2 dd bs={block}; head -n 1 /proc/self/fdinfo/0 >/data/position"
    script = f"truncate -s 1G /sparse; ({write}) </sparse 2>/dev/null"
    with way.start(*command, way.service, "sh", "-c", script) as process:
        first = process.stdout.read(1)
        time.sleep(9)  # longer than the engine waits for a reader
        size = len(first + process.stdout.read())
    position = int(shell(cluster, way, "cat /data/position").split()[1])
    assert process.returncode == 0
    assert size >= position - block


@both_executors
def test_input_of_a_killed_docker_command_has_no_end(cluster, way):
    docker = way._replace(program=("docker", "-H", cluster.api("m1").host))
    words = ("exec", "-i", f"{way.service}.1", *IMPORT)
    with docker.start(*words) as process:
        shell(cluster, way, "test -e /data/input")
        process.kill()
        process.wait()
    assert not has_committed(cluster, way)
    docker.output(*words, input=DATA)
    assert has_committed(cluster, way)


@all_ways
def test_command_of_the_last_release_works(cluster, ways, way, tmp_path):
    old = way._replace(environment=way.environment | {"PYTHONPATH": str(unpack_last_release(tmp_path))})
    assert old.output("exec", "-i", way.service, "cat", input=DATA) == DATA
    assert old.output("stack", "run", way.service, "cat", input=DATA) == DATA
    if way in (ways["gateway"], ways["node"]):
        with way.relay.cutting_after(SIZE // 2):
            assert old.run("exec", "-i", way.service, *IMPORT, input=DATA).returncode != 0
        assert not has_committed(cluster, way)


@both_executors
@exec_and_run
def test_input_has_no_end_if_the_nodes_daemon_stops(cluster, way, command):
    host = SERVICES[way.executor]
    with way.start(*command, way.service, *IMPORT) as process:
        shell(cluster, way, "test -e /data/input")
        cluster.stop_daemon(host)
        if "run" in command and host != "m1":  # the manager waits for the job's exit code
            assert any(b"The command may still run" in line for line in process.stderr)
        else:
            process.wait()
        cluster.start_daemons(host)
        assert process.wait() != 0
    shell(cluster, way, "true")
    for job in jobs(cluster):
        cluster.pyswarm("m1", "service", "rm", job)
    assert not has_committed(cluster, way)
