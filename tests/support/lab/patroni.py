"""Observes the members of examples/failover through their engines and Unix sockets, so without pyswarm or a network."""

import subprocess
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from threading import Event
from typing import Protocol

from pyswarm.tools.dev import LabError
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.databases import PSQL, TIMEOUT, Database
from tests.support.lab.writes import WRITE_TIMEOUT
from tests.support.servers.engine_api import EngineApi
from tests.support.waiting import wait_for

POSTGRES = "shop_db-postgres"
ETCD = "shop_db-etcd"
SERVICE_LABEL = "com.docker.swarm.service.name"
TIMELINE = "left(pg_walfile_name(pg_current_wal_lsn()), 8)"
"""Each promotion begins a new timeline, so this expression identifies the primary."""


def run_psql(command: list[str]) -> str:
    """Return the output. Raises SubprocessError after a failure or WRITE_TIMEOUT; this cancels no waiting commit."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=WRITE_TIMEOUT)
    if done.returncode:
        raise subprocess.SubprocessError(done.stderr)
    return done.stdout.strip()


class Server(Protocol):
    def path(self, inside: str) -> Path: ...


class Members(Database):
    """The database of the stack `shop`. Its queries go to the primary."""

    def __init__(self, servers: Mapping[str, Server]) -> None:
        self._servers = servers
        self._roots: dict[str, Path] = {}

    def __str__(self) -> str:
        return "the primary"

    def psql(self, *arguments: str) -> list[str]:
        return self._psql_on(self.primary(), *arguments)

    def containers(self, node: str, service: str = POSTGRES, **filters: list[str]) -> list[str]:
        """Return the ids of the service's running containers on the node; none while its engine is off."""
        try:
            found = self._engine(node).containers(False, label=[f"{SERVICE_LABEL}={service}"], **filters)
        except OSError, HTTPException, LabError:
            return []
        return [container["Id"] for container in found]

    def healthy(self, service: str) -> list[str]:
        """Return the nodes whose engines report a healthy container of the service."""
        return [node for node in self._servers if self.containers(node, service, health=["healthy"])]

    def _passes_check(self, node: str, service: str) -> bool:
        """Run the health check now. An engine knows that a new container is healthy only after a whole interval."""
        for container in self.containers(node, service):
            engine = self._engine(node)
            _, *check = engine.request("GET", f"/containers/{container}/json")["Config"]["Healthcheck"]["Test"]
            command = ["docker", f"--host=unix://{engine.socket}", "exec", container, *check]
            return subprocess.run(command, capture_output=True).returncode == 0
        return False

    @contextmanager
    def keeping_two_healthy(self) -> Iterator[None]:
        """Fail if PostgreSQL or etcd has fewer than two healthy members at any time during the block."""
        stopped = Event()

        def watch() -> None:
            while not stopped.wait(0.5):
                for service in (POSTGRES, ETCD):
                    nodes = self.healthy(service)
                    if len(nodes) < 2:
                        nodes = [node for node in self._servers if node in nodes or self._passes_check(node, service)]
                    assert len(nodes) >= 2, f"at {time.strftime('%X')}, {service} was healthy only on {nodes}"

        with ThreadPoolExecutor() as pool:
            watcher = pool.submit(watch)
            try:
                yield
            finally:
                stopped.set()
        watcher.result()

    def root(self, node: str) -> Path:
        """Return the root folder of the node's member. Raises ProcessLookupError if none runs."""
        if (known := self._roots.get(node)) and (known / "data/postgres").exists():
            return known  # the engine of a frozen host would not respond
        for container in self.containers(node):
            pid = self._engine(node).request("GET", f"/containers/{container}/json")["State"]["Pid"]
            self._roots[node] = self._servers[node].path(f"/proc/{pid}/root")
            return self._roots[node]
        raise ProcessLookupError(f"no member runs on {node}")

    def name(self, node: str) -> str:
        return (self.root(node) / "etc/hostname").read_text().strip()

    def ask(self, node: str, sql: str) -> str:
        """Run `sql` on the node's member. Raises OSError or SubprocessError if that fails."""
        return run_psql(self._psql_on(node, "--command", sql))

    def timeline(self) -> str:
        return self.ask(self.primary(), f"SELECT {TIMELINE}")

    def promotion_after(self, timeline: str) -> float:
        """Return the time (`time.time`) at which the present primary's promotion ended the timeline."""
        history = f"data/postgres/pg_wal/{int(timeline, 16) + 1:08X}.history"
        return (self.root(self.primary()) / history).stat().st_mtime

    def is_primary(self, node: str) -> bool:
        with suppress(OSError, subprocess.SubprocessError):
            return self.ask(node, "SELECT pg_is_in_recovery()") == "f"
        return False

    def primary(self, other_than: str = "") -> str:
        nodes = [node for node in self._servers if node != other_than]
        return wait_for("a primary", lambda: next(filter(self.is_primary, nodes), ""), TIMEOUT)

    def roles(self) -> dict[str, str]:
        """Wait until both replicas stream, and return the nodes of the roles `primary`, `sync` and `async`."""

        def complete() -> dict[str, str]:
            with suppress(OSError, subprocess.SubprocessError):
                nodes = {self.name(node): node for node in self._servers}
                found = {"primary": self.primary()}
                sql = "SELECT sync_state, application_name FROM pg_stat_replication WHERE state = 'streaming'"
                for row in self.ask(found["primary"], sql).splitlines():
                    role, name = row.split("|")
                    if name in nodes:  # pg_basebackup streams too
                        found[role] = nodes[name]
                if found.keys() == {"primary", "sync", "async"}:
                    return found
            return {}

        return wait_for("both replicas stream", complete, 2 * TIMEOUT)

    def _engine(self, node: str) -> EngineApi:
        return EngineApi(self._servers[node].path(ENGINE_SOCKET))

    def _psql_on(self, node: str, *arguments: str) -> list[str]:
        return [*PSQL, *arguments, f"host={self.root(node)}/run/postgresql port=5432 user=postgres"]
