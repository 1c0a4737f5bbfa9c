"""Runs the commands of docs/tutorial.md on simulated hosts, and compares their output with the page."""

import re
import shlex
import subprocess
from functools import partial
from pathlib import Path

import pytest

from tests.support.lab.cluster import CONFIG, Cluster, new_hosts
from tests.support.manual import DOCS, SHELL, Step, read_steps

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(600)]
TOKEN = "SWMTKN-1-..."


class Reader:
    """Runs steps as a reader does, who copies the join token from an earlier output."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder
        self._token = TOKEN

    def follow(self, step: Step) -> None:
        hosts = re.findall(r"m\d", step.comment.partition(";")[0])
        if not hosts:
            program, group, *arguments = shlex.split(step.text)
            assert (program, group) == ("pyswarm", "dev")
            self._cluster.dev(*arguments)
        for host in hosts:
            step.check(partial(self._run, step.text, host))

    def _run(self, commands: str, host: str) -> subprocess.CompletedProcess[bytes]:
        script = f"exec 2>&1; cd {self._folder}\n{commands.replace(TOKEN, self._token)}"
        done = self._cluster.host(host).run(*SHELL, script, check=False, timeout=180)
        if token := re.search(r"SWMTKN-\S+", done.stdout.decode()):
            self._token = token[0]
        return done


def test_tutorial_works_as_written(tmp_path: Path) -> None:
    page = (DOCS / "tutorial.md").read_text().replace("10.213.77.", str(CONFIG.subnet).removesuffix("0/24"))
    tutorial, _, appendix = page.partition("\n## Without Docker Hub")
    create_hosts, *steps = read_steps(tutorial)
    with new_hosts(managers=3, workers=0) as cluster:
        reader = Reader(cluster, tmp_path)
        for step in (create_hosts, *read_steps(appendix), *steps):
            reader.follow(step)
        assert cluster.hosts == []
