"""A line feed or a bidirectional mark in a user's or a node's text stays text, in each command that reads."""

import asyncio
import json
import shlex
from collections.abc import Iterator
from dataclasses import replace

import click
import pytest
from structlog.testing import capture_logs

from core.model import LogLine
from core.settings.labels import STACK as STACK_LABEL
from tests.support.commands.breakage import NAME, Breakage
from tests.support.commands.catalog import reading_commands
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_here import pyswarm as run_here
from tests.support.gateway import add_root

MARKS = "\u202e\u2066\u200f\u2028"
TEXT = f"a{MARKS}\nFORGED"
LABELS = {"note": TEXT, TEXT: "key"}
STACK = {
    "services": {
        "web": {
            "image": "app",
            "command": [TEXT],
            "working_dir": f"/{TEXT}",
            "user": TEXT,
            "environment": {"A": TEXT},
            "labels": LABELS,
            "healthcheck": {"test": ["CMD", TEXT]},
            "logging": {"driver": "awslogs", "options": {"tag": TEXT}},
            "volumes": [{"type": "volume", "source": "data", "target": f"/{TEXT}"}],
            "deploy": {
                "labels": {**LABELS, "pyswarm.route.1.host": "shop.example.com", "pyswarm.route.1.port": "80"},
                "update_config": {"monitor": "1ms"},
            },
        },
        "waiting": {
            "image": "app",
            "command": ["wait"],
            "deploy": {
                "placement": {"constraints": ["node.labels.note==b"], "preferences": [{"spread": "node.labels.note"}]}
            },
        },
    },
    "networks": {"default": {"labels": LABELS}},
    "volumes": {"data": {"labels": LABELS}},
}
ARGUMENTS = {
    "STACK": "shop",
    "[STACK]": "shop",
    "SERVICE": NAME,
    "SERVICE|TASK": NAME,
    "SECRET": "key",
    "CONFIG": "key",
    "NETWORK": "shop_default",
    "VOLUME": "shop_data",
    "TARGET": "offsite",
    "TEAM": "ops",
    "USER": "ana",
    "self|NODE": "self",
    "NAME": "shop.example.com",
    "IMAGE": "app",
}
"""By the first word of an argument's metavar."""
FLAGS = {
    "plan": "--stack shop -c next.json --resolve-image never",
    "stack plan": "-c refused.json --resolve-image never",
    "env ls": "--stack shop",
    "stats": "--no-stream",
    "events": "--since 1 --until {end}",
}
SWITCHES = ("--pretty", "--all", "--no-trunc", "--verbose", "--details", "--show-values", "--usage", "--nodes")
MAY_FAIL = {"image inspect", "volume backups", "stack plan"}


async def run(line: str, stdin: str = "") -> Result:
    with capture_logs():  # the daemon runs in this process too
        return await asyncio.to_thread(run_here, line, stdin)


@pytest.fixture
async def marked(world: Breakage, engine, tmp_path, monkeypatch) -> Breakage:
    """Return a cluster with TEXT in its free texts."""
    monkeypatch.setenv("PYSWARM_HOST", world.pyswarm.host)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.json").write_text(json.dumps(STACK))
    (tmp_path / "next.json").write_text(json.dumps(STACK).replace('"a\\u', '"b\\u'))
    (tmp_path / "refused.json").write_text(json.dumps(STACK).replace('"/a\\u', '"/b\\u'))
    engine.responses.update({"/networks": [], "/volumes": {"Volumes": []}})
    await add_root(world.cluster, world.cluster.clock.now())
    await world.cluster.add_node("w1")
    for node in world.cluster.nodes.values():
        hostname = node.description.hostname
        description = replace(node.description, hostname=hostname + MARKS, engine_labels=LABELS, engine_version=TEXT)
        spec = replace(node.spec, labels={**LABELS, "pyswarm.zone": hostname + TEXT})
        await world.change_node(hostname, description=description, spec=spec, status=replace(node.status, message=TEXT))
    label = f"--label {shlex.quote(f'note={TEXT}')}"
    for line in (
        f"secret create {label} key -",
        f"config create {label} key -",
        f"volume target create {label} --secret key offsite /backups",
        f"env set --stack shop {shlex.quote(f'A={TEXT}')}",
        "team create ops",
        "gateway enable --no-terminal example.com",
        "user add --grant viewer:ops ana",
        "stack deploy -d --resolve-image never -c shop.json shop",
        f"service create -d --no-resolve-image --name other --label {shlex.quote(f'{STACK_LABEL}={TEXT}')} app",
    ):
        result = await run(line, stdin="RESTIC_PASSWORD=x")
        assert result.exit == 0, result.stderr
        assert not list(forged_lines(result)), line
    await world.fail(TEXT, times=3)
    return world


def lines_to_run(name: str, command: click.Command, task_id: str) -> Iterator[str]:
    """Yield the command with its arguments, alone and with each flag that shows more."""
    known = {**ARGUMENTS, "TASK": task_id}
    words = [name, FLAGS.get(name, "")]
    for argument in (param for param in command.params if isinstance(param, click.Argument)):
        kind = (argument.metavar or argument.name.upper()).split()[0]
        words.append(known[kind] if argument.required else known.get(kind, ""))
    flags = {flag for param in command.params for flag in param.opts}
    for switch in ("", *flags.intersection(SWITCHES)):
        yield " ".join([*words, switch])


def forged_lines(result: Result) -> Iterator[str]:
    for line in (result.stdout + result.stderr).split("\n"):
        if line.lstrip().startswith("FORGED") or set(line) & set(MARKS):
            yield line


@pytest.mark.slow
async def test_no_reading_command_obeys_a_mark(marked: Breakage, after_all_events: int) -> None:
    problems, showing = {}, set()
    index = marked.cluster.store.index
    for name, command in reading_commands().items():
        for line in lines_to_run(name, command, next(iter(marked.cluster.tasks))):
            result = await run(line.format(end=after_all_events))
            if forged := list(forged_lines(result)):
                problems[line] = forged[0]
            elif result.exit in (1, 125) and name not in MAY_FAIL:
                problems[line] = result.stderr
            if "FORGED" in result.stdout:
                showing.add(name)
        assert marked.cluster.store.index == index, f"{name} changes the cluster: list it in the catalog"
    assert not problems, "\n".join(f"{line}: {problem!r}" for line, problem in problems.items())
    assert showing >= {"stack ls", "node ls", "node inspect", "service inspect", "service ps", "status", "plan"}


@pytest.mark.slow
async def test_data_for_programs_and_the_lines_of_logs_stay_exact(marked: Breakage) -> None:
    assert json.loads((await run(f"service inspect {NAME}")).stdout)[0]["Spec"]["Labels"]["note"] == TEXT
    assert (await run(f"service inspect -f '{{{{.Spec.Labels.note}}}}' {NAME}")).stdout == f"{TEXT}\n"
    for template, key in (("json", "EngineVersion"), ("'{\"Version\": {{json .EngineVersion}} }'", "Version")):
        rows = (await run(f"node ls --format {template}")).stdout.splitlines()
        assert [json.loads(row)[key] for row in rows] == [TEXT, TEXT]
    task = next(iter(marked.cluster.store.tasks_of_service(marked.service.id)))
    marked.cluster.lines[:] = [LogLine(task.service_id, task.node_id, task.id, data=f"{TEXT}\n".encode())]
    assert (await run(f"service logs --raw {NAME}")).stdout == f"{TEXT}\n"
