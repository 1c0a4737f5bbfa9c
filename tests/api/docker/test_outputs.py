"""Recorded commands of docker must have the same output and exit code with pyswarm, except for ids and times."""

import re
import shlex
from base64 import b64decode

import pytest

from tests.api.docker.replay import read_transcript
from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.fakes.fake_node import FakeNode

_ID = re.compile(r"\b[a-z0-9]{25}\b")
_REPLACEMENTS = [
    (re.compile(r"SWMTKN-1-\w{50}-\w{25}"), "TOKEN"),
    (re.compile(r"SWMKEY-1-[\w+/]{43}"), "KEY"),
    (re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?( \+0000 utc|Z)"), "TIME"),
    (re.compile(r"(Less than a second|About an? \w+|\d+ \w+) ago"), "AGO"),
    (re.compile(r"^(overall progress|verify): (?!.*converged).*\n", re.MULTILINE), ""),
    (re.compile(r" +"), " "),
]
"""Replacements for texts that differ between runs, such as times and progress."""


class RecordedCommands:
    def __init__(self, docker: DockerCli, node: FakeNode) -> None:
        self._docker = docker
        self._node = node
        self._recorded: set[str] = set()
        self._ours: set[str] = set()
        self.names: dict[str, str] = {}
        """Maps recorded ids in commands to pyswarm's ids."""

    async def run(self, *names: str) -> None:
        for name in names:
            await self._replay(name)

    async def _replay(self, name: str) -> None:
        recorded, *exchanges = read_transcript(name)
        self._recorded |= set(_ID.findall(str(exchanges)))
        data = next(
            (exchange["request"]["Data"] for exchange in exchanges if "Data" in exchange.get("request", "")), ""
        )
        result = await self._docker.run(*self._words(recorded["command"]), stdin=b64decode(data).decode())
        self._compare(result, Result(recorded["exit"], recorded["stdout"], recorded["stderr"]), name)

    async def run_line(self, command: str, stdout: str, stderr: str = "") -> None:
        """Run a command that has no transcript. Check that it succeeds and prints `stdout` and `stderr`."""
        self._compare(await self._docker.run(*self._words(command)), Result(0, stdout, stderr), command)

    def _words(self, command: str) -> list[str]:
        return [self.names.get(word, word) for word in shlex.split(command)[1:]]

    def _compare(self, result: Result, recorded: Result, name: str) -> None:
        self._add_ids()
        assert self._normalized(result.stdout, self._ours) == self._normalized(recorded.stdout, self._recorded), name
        assert self._normalized(result.stderr, self._ours) == self._normalized(recorded.stderr, self._recorded), name
        assert result.exit == recorded.exit, name

    def _add_ids(self) -> None:
        cluster = self._node.cluster
        if cluster is not None:
            store = cluster.store
            self._ours |= {*cluster.nodes, *cluster.services, *cluster.tasks}
            self._ours |= {item.id for item in (*store.secrets(), *store.configs())}

    def _normalized(self, text: str, ids: set[str]) -> list[str]:
        for pattern, word in _REPLACEMENTS:
            text = pattern.sub(word, text)
        for item_id in ids:
            text = text.replace(item_id, "ID").replace(item_id[:12], "ID")
        text = _ID.sub("ID", text)
        return [line.strip() for line in text.splitlines()]


@pytest.fixture
def commands(docker: DockerCli, node: FakeNode) -> RecordedCommands:
    return RecordedCommands(docker, node)


NODE_2 = "xsfe3alp8b4n9mwcfpdyuppc3"
UNRESOLVED = """image busybox:latest could not be accessed on a registry to record
its digest. Each node will access busybox:latest independently,
possibly leading to different nodes running different
versions of the image.

"""


async def form_cluster(commands: RecordedCommands, node: FakeNode) -> None:
    await commands.run("node-ls-noswarm", "swarm-init", "swarm-init-again")
    await commands.run("join-token-worker-q", "join-token-manager", "join-token-rotate")
    commands.names[NODE_2] = (await node.cluster.add_node("vm")).id


async def test_cluster_and_nodes(commands, node, docker):
    await form_cluster(commands, node)
    await commands.run("node-ls", "node-ls-q", "node-ls-fmt", "node-ls-label", "node-inspect-nx", "node-update")
    await commands.run("node-ps", "node-ps-id", "swarm-update", "swarm-unlock-notlocked")
    await docker("swarm", "update", "--autolock")
    await commands.run("swarm-unlock-key", "swarm-unlock-key-q")


async def test_secrets_and_configs(commands):
    await commands.run("swarm-init", "secret-create", "secret-create-dup", "secret-ls", "secret-ls-f")
    await commands.run("secret-inspect-pretty", "secret-inspect-nx", "secret-rm-nx")
    await commands.run("config-create", "config-create-tmpl", "config-ls", "config-inspect-pretty", "config-rm-nx")


async def test_services_and_tasks(commands, node, docker):
    await form_cluster(commands, node)
    await docker("service", "create", "--detach", "--name", "s0", "busybox", "sleep", "1000")
    await commands.run("svc-minimal-dup", "svc-noimg", "svc-replicated-progress", "svc-global", "svc-generic")
    await commands.run("svc-env-file-quiet", "svc-health-none", "svc-dnsrr-ingress-bad", "service-ls-filter")
    await commands.run("service-ps", "ps-q", "service-ps-nx", "service-ps-name", "scale")
    scaled = "s1 scaled to 3\ns0 scaled to 2\n1/3:\n2/3:\n3/3:\nverify: Service s1 converged\n1/2:\n2/2:\n"
    await commands.run_line("docker service scale s1=3 s0=2", scaled + "verify: Service s0 converged\n")
    await commands.run("update")
    # The simulated agents finish the update before docker reads the service's state. So docker shows no progress.
    forced = "docker service update --image busybox:latest --update-delay 0s --update-monitor 1s --force s1"
    await commands.run_line(forced, "s1\n", UNRESOLVED)
    await commands.run("rollback-detach")
    await commands.run_line(
        "docker service rollback s1",
        "s1\n1/3:\n2/3:\n3/3:\nverify: Service s1 converged\nrollback: rollback completed\n",
    )
    await commands.run_line("docker service update --rollback --detach s1", "s1\n")
    await commands.run("rollback-none", "update-nx", "update-mode", "rm-nx", "rm-many")


async def test_job(commands):
    await commands.run("swarm-init", "gjob")


async def test_unknown_stacks(commands):
    await commands.run("swarm-init")
    for verb in ("services", "rm"):
        await commands.run_line(f"docker stack {verb} nosuch", "", "Nothing found in stack: nosuch\n")


async def test_commands_on_a_worker(commands):
    await commands.run("swarm-join", "swarm-join-again", "worker-node-ls", "worker-service-ls")
