"""Compares `pyswarm stack deploy` with `docker stack deploy`. Both deploy 50 services to the same cluster, in turn.

`python -m benchmarks.stacks [--services 50] [--rounds 5]` prints JSON. Each command creates a stack, and deploys it
again without changes. The manager and the API run in this process. The commands and the agents run in other processes.
Containers are simulated, and so is the image's registry, which answers at once.
"""

import argparse
import asyncio
import os
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.api import NODES, serve_api, verdict
from benchmarks.fleet import agents_in_processes, leader, until_ready, wait_until
from benchmarks.report import publish, report_progress, summary
from core.event_loop import run_on_event_loop
from core.interpreter import tune_interpreter
from core.logs import configure
from manager.server.manager import Manager
from pyswarm.cli.stack.plan import CHANGES
from tests.support.fakes.fake_engine import FakeEngine

COMMANDS = {"pyswarm": [sys.executable, "-m", "pyswarm"], "docker": ["docker"]}
DEPLOY = ("deploy", "--detach=true", "-c", "stack.yml", "bench")
PLAN = ("plan", "-c", "stack.yml", "bench")

# Upper limits for the results:
PLAN_S = 1.0
RATIO_TO_DOCKER = 1.0

SERVICE = """
  service{number}:
    image: busybox
    command: sleep 1000
    environment: {{NUMBER: "{number}", NAME: service{number}}}
    configs: [settings]
    deploy: {{replicas: 2, labels: {{tier: back}}}}
"""


def write_files(folder: Path, services: int) -> None:
    """Write `stack.yml` and the file that it names."""
    parts = [SERVICE.format(number=number) for number in range(services)]
    text = "".join(['version: "3.8"\nservices:', *parts, "configs: {settings: {file: ./settings}}\n"])
    (folder / "stack.yml").write_text(text)
    (folder / "settings").write_text("colour=blue\n")


class Commands:
    """Runs stack commands in `folder`, and records their durations in seconds."""

    def __init__(self, folder: Path, socket: Path) -> None:
        host = f"unix://{socket}"
        self._folder = folder
        self._environment = {**os.environ, "DOCKER_HOST": host, "PYSWARM_HOST": host, "PYTHONPATH": os.getcwd()}
        self.seconds: Mapping[str, list[float]] = defaultdict(list)

    async def run(self, step: str, program: str, *arguments: str, exit_code: int = 0) -> None:
        """Run the program's `stack` command, and record its duration. `step` describes the command in the results."""
        begin = time.monotonic()
        process = await asyncio.create_subprocess_exec(
            *COMMANDS[program],
            "stack",
            *arguments,
            cwd=self._folder,
            env=self._environment,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        self.seconds[f"{program} {step}"].append(time.monotonic() - begin)
        report_progress(f"{program} {step}: {self.seconds[f'{program} {step}'][-1]:.2f} s")
        if process.returncode != exit_code:
            raise RuntimeError(f"{program} stack {' '.join(arguments)} failed: {output.decode()}")


async def take_turn(commands: Commands, manager: Manager, program: str) -> None:
    """Create a stack with `program`, deploy it again, and remove it."""
    await commands.run("plan of a new stack", "pyswarm", *PLAN, exit_code=CHANGES)
    await commands.run("create", program, *DEPLOY)
    await commands.run("repeat", program, *DEPLOY)
    await commands.run("plan without changes", "pyswarm", *PLAN)
    await commands.run("remove", program, "rm", "--detach=true", "bench")
    await wait_until(manager, lambda: not any(True for _ in manager.store.tasks()))


def ratio(seconds: Mapping[str, Sequence[float]], step: str) -> float:
    """Return pyswarm's median duration of `step`, divided by Docker's median duration."""
    own, docker = (statistics.median(seconds[f"{program} {step}"]) for program in COMMANDS)
    return own / docker


async def measure(arguments: argparse.Namespace) -> dict[str, Any]:
    with TemporaryDirectory() as folder:
        write_files(Path(folder), arguments.services)
        engine = FakeEngine(Path(folder, "engine.sock"))
        digest = {"mediaType": "application/vnd.oci.image.index.v1+json", "digest": f"sha256:{'0' * 64}", "size": 1}
        engine.responses = {
            "/networks": [],
            "/distribution/busybox:latest/json": {"Descriptor": digest, "Platforms": []},
        }
        async with (
            leader(NODES) as (manager, authority, node_ids),
            agents_in_processes(authority, node_ids, 1),
            engine.serving(),
            serve_api(manager, engine.url) as socket,
        ):
            await until_ready(manager, NODES)
            commands = Commands(Path(folder), socket)
            for number in range(arguments.rounds):
                for program in sorted(COMMANDS, reverse=bool(number % 2)):
                    await take_turn(commands, manager, program)
    seconds = commands.seconds
    plan_s = statistics.median(seconds["pyswarm plan without changes"])
    return {
        "services": arguments.services,
        "seconds": {step: summary(each) for step, each in seconds.items()},
        "plan_s": verdict(plan_s, PLAN_S, at_most=True),
        "create_ratio_to_docker": verdict(ratio(seconds, "create"), RATIO_TO_DOCKER, at_most=True),
        "repeat_ratio_to_docker": verdict(ratio(seconds, "repeat"), RATIO_TO_DOCKER, at_most=True),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--services", type=int, default=50)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    configure(level="error")
    tune_interpreter()
    publish("stacks", run_on_event_loop(measure(arguments)))


if __name__ == "__main__":
    main()
