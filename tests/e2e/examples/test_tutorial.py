"""Runs the commands of docs/tutorial.md on simulated hosts, and compares their output with the page.

The packages that the page installs are there already; tests/packaging tests the installation.
"""

import re
import shlex
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.lab.cluster import CONFIG, Cluster, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]
PAGE = Path(__file__).parents[3] / "docs/tutorial.md"
TOKEN = "SWMTKN-1-..."


@dataclass(frozen=True)
class Step:
    """A block of commands, and the output that the page shows for it."""

    hosts: list[str]
    """Empty for the machine that runs the hosts."""
    commands: str
    output: str
    repeat: bool
    exit_code: int

    def is_shown_in(self, output: str) -> bool:
        """Return whether `output` has the page's lines in their order. `...` matches any text within a line."""
        lines = (" ".join(line.split()) for line in output.splitlines())
        patterns = (".*".join(map(re.escape, " ".join(line.split()).split("..."))) for line in self.output.splitlines())
        return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


def read_steps(text: str) -> list[Step]:
    text = text.replace("10.213.77.", str(CONFIG.subnet).removesuffix("0/24"))
    blocks = re.findall(r"```sh\n# on ([^\n]+)\n(.*?)```\n(?:```text\n(.*?)```)?", text, re.DOTALL)
    assert 2 * len(blocks) + 2 * sum(bool(output) for *_, output in blocks) == text.count("```"), "a block is malformed"
    return [
        Step(
            hosts=re.findall(r"m\d", heading.partition(";")[0]),
            commands=re.sub(r"^apt .*\n", "", commands, flags=re.MULTILINE),
            output=output,
            repeat="repeat" in heading,
            exit_code=int(code[1]) if (code := re.search(r"exit code (\d)", heading)) else 0,
        )
        for heading, commands, output in blocks
    ]


class Reader:
    """Runs steps as a reader does, who copies the join token from an earlier output."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder
        self._token = TOKEN

    def follow(self, step: Step) -> None:
        if not step.hosts:
            program, group, *arguments = shlex.split(step.commands)
            assert (program, group) == ("pyswarm", "dev")
            self._cluster.dev(*arguments)
        for host in step.hosts:
            if step.repeat:
                wait_for(f"{step.commands} shows {step.output}", lambda host=host: not self._problem(step, host))
            else:
                assert not (problem := self._problem(step, host)), problem

    def _problem(self, step: Step, host: str) -> str:
        """Run the step on the host. Return an empty string if it ends as the page says, else what happened."""
        script = f"exec 2>&1; cd {self._folder}\n{step.commands.replace(TOKEN, self._token)}"
        done = self._cluster.host(host).run("bash", "-e", "-o", "pipefail", "-c", script, check=False, timeout=180)
        output = done.stdout.decode()
        print(f"{host}# {step.commands}{output}")  # pytest shows this after a failure
        if token := re.search(r"SWMTKN-\S+", output):
            self._token = token[0]
        if done.returncode == step.exit_code and step.is_shown_in(output):
            return ""
        return f"{host}# {step.commands}exit code {done.returncode}, output:\n{output}\nthe page shows:\n{step.output}"


def test_tutorial_works_as_written(tmp_path: Path) -> None:
    tutorial, _, appendix = PAGE.read_text().partition("\n## Without Docker Hub")
    create_hosts, *steps = read_steps(tutorial)
    with new_hosts(managers=3, workers=0) as cluster:
        reader = Reader(cluster, tmp_path)
        for step in (create_hosts, *read_steps(appendix), *steps):
            reader.follow(step)
        assert cluster.hosts == []
