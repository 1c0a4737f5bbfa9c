"""Unsupported, unknown and misplaced flags and commands."""

import re

import pytest

from core.settings.run_options import OPTIONS
from pyswarm.cli.main import cli
from pyswarm.cli.parsing.help_pages import FILTERS
from pyswarm.cli.parsing.usage import UNSUPPORTED_FLAGS
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli


@pytest.fixture
def pyswarm(session, socket_path) -> PyswarmCli:
    return PyswarmCli(socket_path)


def flags_of(*path: str) -> set[str]:
    """Return the long flags of a pyswarm command."""
    command = cli
    for name in path:
        command = command.get_command(None, name)
    return {name for param in command.params for name in param.opts if name.startswith("--")}


SHARED_COMMANDS = [
    "service create", "service update", "service ls", "service ps", "service logs", "service inspect", "service scale",
    "service rollback", "service rm", "node ls", "node ps", "node inspect", "node update", "node promote",
    "node demote", "node rm", "swarm init", "swarm join", "swarm leave", "swarm update", "swarm join-token", "swarm ca",
    "swarm unlock", "swarm unlock-key", "secret create", "secret ls", "secret inspect", "secret rm", "config create",
    "config ls", "config inspect", "config rm", "events", "network create", "network ls", "network inspect",
    "network rm", "network prune",
]  # fmt: skip


ONLY_PYSWARM = {
    "--memory-swap",
    "--memory-swappiness",
    "--dry-run",
    "--if-version",
    "--usage",
    "--volume-placement",
    "--image-cache",
    "--release-policy",
    "--release-history",
    "--log-limit",
    "--backup",
    "--backup-check",
    "--node-grace-period",
    "--share-data",
    "--leave-data",
}
"""Flags that only pyswarm or newer versions of Docker's command have."""
RUN_FLAGS = {f"--{option.flag}{end}" for option in OPTIONS for end in ("", "-add", "-rm")} | {"--no-entrypoint"}
CANARY_FLAGS = {"--canary-steps", "--canary-interval", "--canary-max-errors", "--canary-promote"}
WORKLOAD_FLAGS = {
    *(f"--cron{end}" for end in ("", "-timezone", "-overlap", "-deadline", "-timeout", "-paused")),
    *(f"--autoscale{end}" for end in ("", "-cpu", "-memory", "-requests", "-down-after")),
    "--sidecar-shares",
}
ONLY_PYSWARM_IN = {
    "service create": RUN_FLAGS | CANARY_FLAGS | WORKLOAD_FLAGS | {"--route", "--sidecar-of"},
    "service update": RUN_FLAGS
    | CANARY_FLAGS
    | WORKLOAD_FLAGS
    | {"--no-cron", "--no-autoscale", "--no-canary", "--route-add", "--route-rm"},
    "service logs": {"--grep"},
    "node rm": {"--drain", "--ssh"},
    "node update": {"--move-volumes", "--take-port", "--detach", "--force"},
    "swarm init": {"--ssh", "--package", "--context-name", "--encrypt-networks", "--executor"},
    "swarm update": {"--encrypt-networks", "--yes"},
    "swarm join": {"--executor"},
}


@pytest.mark.parametrize("command", SHARED_COMMANDS)
async def test_every_docker_flag_is_supported_or_listed_as_unsupported(docker: DockerCli, command):
    helped = (await docker(*command.split(), "--help")).lines
    found = [re.match(r"(?:-\w, )?(--[\w-]+)", line) for line in helped]
    theirs = {match[1] for match in found if match} - {"--help"}
    supported = flags_of(*command.split())
    refused = {f"--{name}" for name in UNSUPPORTED_FLAGS.get(command.removeprefix("swarm "), ())}
    own = ONLY_PYSWARM | ONLY_PYSWARM_IN.get(command, set())
    assert theirs - supported - refused == set(), "support these flags, or add them to UNSUPPORTED_FLAGS"
    assert supported & refused == set(), "these flags are supported: remove them from UNSUPPORTED_FLAGS"
    assert supported - theirs <= own, "Docker's command does not have these flags"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["service", "create", "--isolation=hyperv", "busybox"], "--isolation is not supported by pyswarm yet"),
        (["service", "update", "--isolation=hyperv", "web"], "--isolation is not supported by pyswarm yet"),
        (["swarm", "init", "--external-ca", "a"], "--external-ca is not supported by pyswarm yet"),
        (["secret", "create", "--driver=vault", "a", "-"], "--driver is not supported by pyswarm yet"),
        (["update", "--autolock=maybe"], 'invalid argument "maybe" for "--autolock" flag'),
        (["network", "create", "--config-only", "a"], "--config-only is not supported by pyswarm yet"),
        (["init", "--default-addr-pool", "10.1.0.0"], 'invalid argument "10.1.0.0" for "--default-addr-pool" flag'),
        (["service", "ls", "--tty"], "unknown flag: --tty"),
        (["service", "ls", "--quite"], "unknown flag: --quite (did you mean --quiet?)"),
        (["service", "update", "--publish=1:2", "web"], "unknown flag: --publish (did you mean --publish-add?)"),
        (
            ["service", "ls", "-H", "unix:///a"],
            "unknown flag: -H (write it before the command: pyswarm -H unix://PATH",
        ),
        (["service", "--host", "unix:///a", "ls"], "unknown flag: --host (write it before the command"),
        (["--foo"], "unknown flag: --foo"),
        (["-H"], "flag needs an argument: -H"),
        (["service", "ls", "--quiet=maybe"], 'invalid argument "maybe" for "--quiet" flag: write true or false'),
    ],
)
async def test_invalid_flag_is_named_in_the_error_and_causes_exit_code_125(pyswarm, node, arguments, message):
    refused = await pyswarm.run(*arguments)
    assert (refused.exit, refused.stdout) == (125, "")
    assert refused.stderr.startswith(message)
    assert "\n\nUsage:  pyswarm " in refused.stderr
    assert node.asked == []


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["servce", "ls"], "pyswarm: unknown command: pyswarm servce (did you mean service?)"),
        (["service", "craete", "a"], "pyswarm: unknown command: pyswarm service craete (did you mean create?)"),
        (
            ["node", "drain", "w1"],
            "pyswarm: unknown command: pyswarm node drain (did you mean node update --availability drain NODE?)",
        ),
        (["top"], "pyswarm: unknown command: pyswarm top"),
        (["volume", "store"], "pyswarm: unknown command: pyswarm volume store"),
        (["frobnicate"], "pyswarm: unknown command: pyswarm frobnicate"),
    ],
)
async def test_mistyped_command_gets_a_suggestion(pyswarm, arguments, message):
    refused = await pyswarm.run(*arguments)
    assert (refused.exit, refused.stdout, refused.stderr.splitlines()[0]) == (1, "", message)


async def test_host_flag_overrides_the_environment(pyswarm, socket_path):
    elsewhere = {"PYSWARM_HOST": "unix:///nowhere/none.sock"}
    assert (await pyswarm.run("info", environment=elsewhere)).exit == 1
    assert (await pyswarm.run("-H", f"unix://{socket_path}", "info", environment=elsewhere)).exit == 0


@pytest.mark.parametrize("host", ["", "foo", "tcp://1.2.3.4:2375", "unix://", "unix://relative"])
async def test_invalid_host_is_refused_with_an_example(pyswarm, host):
    refused = await pyswarm.run("-H", host, "node", "ls")
    assert (refused.exit, refused.stdout) == (1, "")
    examples = "unix:///run/pyswarm/pyswarm.sock or ssh://root@192.0.2.1"
    assert refused.stderr == f"cannot use host {host!r}: write it like {examples}\n"


@pytest.mark.parametrize("command", sorted(FILTERS.keys() - {"network prune"}))
async def test_help_lists_the_filters_that_the_daemon_supports(pyswarm, command):
    await pyswarm("init")
    await pyswarm("service", "create", "-d", "--name", "web", "--label", "com.docker.stack.namespace=web", "nginx")
    reference = ["web"] if command in ("service ps", "stack ps", "stack services") else []
    refused = await pyswarm.run(*command.split(), "--filter", "nosuch=1", *reference)
    known = re.search("invalid filter 'nosuch'; valid filters: (.*)", refused.stderr)[1].split(", ")
    # `stack ps` sets the filter `service` itself.
    internal = {"names", "_up-to-date", *(["service"] if command == "stack ps" else [])}
    assert sorted(FILTERS[command].split(", ")) == [key for key in known if key not in internal]
