"""Deploys a stack of the gallery, changes it under a visitor, and records what happens."""

import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from pyswarm.client.lookups import services_by_name
from tests.e2e.gallery.changes import Change, Source, write
from tests.e2e.gallery.stacks import Stack
from tests.support.lab.cluster import PYSWARM, Cluster
from tests.support.lab.visitor import Request, Site, Visitor, visiting
from tests.support.waiting import wait_for

_COMMAND_SECONDS = 900
_STEADY_REQUESTS = 40
"""The visitor sends so many requests before the command, and again after it."""


class Command(NamedTuple):
    exit_code: int
    output: str
    began: float
    ended: float


class Outcome(NamedTuple):
    stack_name: str
    plan: Command
    command: Command
    requests: list[Request]
    services_before: set[str]
    services_in_file: set[str]
    services_after: set[str]


@dataclass
class Trial:
    """One stack and one change. It has its own stack name, host name and port, so trials can run at the same time."""

    cluster: Cluster
    stack: Stack
    change: Change
    parent_folder: Path
    published_port: int
    log: list[str] = field(default_factory=list)
    """The commands with their output."""

    @property
    def name(self) -> str:
        return f"{self.stack.name}-{self.change.name}".replace("_", "-")

    @property
    def site(self) -> Site:
        addresses = tuple(host.address for host in self.cluster.hosts)
        return Site(f"{self.name}.test", addresses, 443 if self.stack.has_route else self.published_port)

    def run(self) -> Outcome:
        try:
            for source in self.change.history:
                self._write(source)
                assert self._stack_command("deploy", "--resolve-image=never").exit_code == 0, "the preparation failed"
            return self._change_under_a_visitor()
        finally:
            self._stack_command("rm")

    def _change_under_a_visitor(self) -> Outcome:
        services_before = self._services()
        services_in_file = self._write(self.change.target)
        # A rollback has no plan of its own, so the plan for the files of its target stands in.
        flags = [flag for flag in self.change.command if flag == "--prune"]
        plan = self._stack_command("plan", "--resolve-image=never", *flags)
        with visiting(self.site) as visitor:
            _wait_for_requests(visitor)
            command = self._stack_command(*self.change.command)
            services_after = self._services()
            _wait_for_requests(visitor)
        return Outcome(self.name, plan, command, visitor.requests, services_before, services_in_file, services_after)

    def _write(self, source: Source) -> set[str]:
        return write(self.stack, source, self.parent_folder / self.name)

    def _services(self) -> set[str]:
        return {name.removeprefix(f"{self.name}_") for name in services_by_name(self.cluster.api("m1"), self.name)}

    def _stack_command(self, *arguments: str) -> Command:
        place = ("env", "-C", str(self.parent_folder / self.name), f"SITE={self.site.host}", f"PORT={self.site.port}")
        limit = ("timeout", "--foreground", str(_COMMAND_SECONDS))
        command = self.cluster.host("m1").command(*place, *limit, PYSWARM, "stack", *arguments, self.name)
        began = time.time()
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        self.log.append(f"$ pyswarm stack {' '.join(arguments)} {self.name}\n{done.stdout}")
        return Command(done.returncode, done.stdout, began, time.time())


def _wait_for_requests(visitor: Visitor) -> None:
    """Wait until the visitor has ended enough requests that begin from now on."""
    now = time.time()

    def has_enough() -> bool:
        return sum(request.began > now for request in visitor.requests) >= _STEADY_REQUESTS

    wait_for(f"{_STEADY_REQUESTS} more requests", has_enough, timeout=300)
