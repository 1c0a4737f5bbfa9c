"""Power cuts at random moments of a user's commands, on a manager with an engine and a native worker.

PYSWARM_POWER_CUTS is the number of cuts. PYSWARM_POWER_SEED repeats the commands and hosts of an earlier run.
"""

import os
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path
from random import Random, randrange

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev import Host
from tests.e2e.power.power_shop import HOST, VOLUME, Ledger, Shop, visit
from tests.support.lab.cluster import PYSWARM, Cluster, ignoring_errors, new_hosts
from tests.support.lab.moves import catch, inspect
from tests.support.servers.repositories import CREDENTIALS, new_repository
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

CUTS = int(os.environ.get("PYSWARM_POWER_CUTS") or (100 if os.environ.get("PYSWARM_TEST_LONG") else 20))
SEED = int(os.environ.get("PYSWARM_POWER_SEED") or randrange(10**6))
TIMEOUT = 240.0
WEIGHTS = {"deploy": 5, "backup": 2, "restore": 2, "move": 2, "rotate": 1, "renew": 1, "secret": 1}

Command = tuple[Sequence[str], Callable[[], object]]
"""The arguments of pyswarm, and a condition that must hold once the command has succeeded."""


class User:
    """Has a method for each key of WEIGHTS, which prepares a command."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.shop, self.ledger = Shop(folder), Ledger(cluster)
        self.promises: dict[str, Callable[[], object]] = {}
        """The condition of the last command of each kind, if it has succeeded."""
        self.seconds: dict[str, float] = {}
        self._cluster = cluster
        self._output = folder / "output"
        self._numbers = count(1)
        self._version = 0
        self._backed_up: set[int] = set()
        self._root = ""

    def deploy(self) -> Command:
        self._version += "deploy" in self.promises  # else repeat the version, which uses the build cache
        version = str(self._version)
        self.shop.write(self._version)
        flags = ("--builder=node", "--project-paths=copy", "--resolve-image=never", "--detach=false")
        return ("stack", "deploy", "-c", str(self.shop.file), *flags, "shop"), lambda: self._versions() == {version}

    def backup(self) -> Command:
        rows, before = set(self.ledger.acknowledged), self._volume().get("Backup", {}).get("DataAt")

        def is_stored() -> bool:
            self._backed_up = rows  # later restores must have them
            return self._volume()["Backup"]["DataAt"] != before

        return ("volume", "backup", VOLUME), is_stored

    def restore(self) -> Command:
        number, rows = next(self._numbers), self._backed_up
        host, name = self._cluster.hosts[number % 2], f"trial{number}"
        file = f"{DEFAULT_STATE_DIR / 'native' if host.native else '/var/lib/docker'}/volumes/{name}/_data/rows"
        arguments = ("volume", "restore", VOLUME, "--as", name, "--to", host.name)
        return arguments, lambda: rows <= set(map(int, host.path(file).read_text().split()))

    def move(self) -> Command:
        target = "w1" if self._volume()["Hostname"] == "m1" else "m1"
        return ("volume", "move", VOLUME, "--to", target), lambda: self._volume()["Hostname"] == target

    def rotate(self) -> Command:
        before = self._cluster.pyswarm("m1", "ca")
        return ("ca", "--rotate"), lambda: self._cluster.pyswarm("m1", "ca") != before

    def renew(self) -> Command:
        before = {serial for _, serial in self._visits()} | {""}
        return ("cert", "renew", HOST), lambda: before.isdisjoint(serial for _, serial in self._visits())

    def secret(self) -> Command:
        name = f"secret{next(self._numbers)}"
        return ("secret", "create", name, __file__), lambda: self._cluster.api("m1").get(f"/secrets/{name}")

    def run(self, kind: str, seconds: float = TIMEOUT, victims: Sequence[Host] = ()) -> bool:
        """Run a command for at most `seconds`, then cut the victims' power. Return whether it has succeeded."""
        arguments, promise = getattr(self, kind)()
        self.promises.pop(kind, None)
        socket = self._cluster.host("m1").path(DEFAULT_SOCKET)
        with self._output.open("w") as output:
            command = [PYSWARM, "--host", f"unix://{socket}", *arguments]
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        catch("the command connects", lambda: process.poll() is not None or _has_socket(process.pid))
        begin = time.monotonic()  # Python's start takes longer than most commands
        while time.monotonic() < begin + seconds and (victims or process.poll() is None):
            time.sleep(0.02)
        for host in victims:
            host.cut_power()
        process.kill()
        if process.wait() == 0:
            self.promises[kind] = promise
            if not victims:
                self.seconds[kind] = min(time.monotonic() - begin, self.seconds.get(kind, TIMEOUT))
        return kind in self.promises

    def complete(self, kind: str) -> None:
        """Repeat a command until it succeeds. It may be refused while the cluster finishes an interrupted one."""

        def succeeds() -> bool:
            if not (has_succeeded := self.run(kind)):
                print(f"  {kind} fails: {self._output.read_text()[-600:].strip()}", flush=True)
                time.sleep(3)
            assert not self.shop.damage()
            return has_succeeded

        wait_for(f"{kind} succeeds", succeeds, TIMEOUT)

    def check(self) -> None:
        """Wait until the stack works, and fail if anything that was acknowledged is missing."""
        written = len(self.ledger.acknowledged)
        self._wait("the ledger takes rows", lambda: len(self.ledger.acknowledged) > written)
        acknowledged = set(self.ledger.acknowledged)
        assert not acknowledged - self._wait("the ledger lists its rows", self.ledger.rows)
        for service in ("shop_web", "shop_helper"):
            self._wait(f"{service} runs", lambda: len(self._cluster.running(service)) == 2)  # noqa: B023
        self._wait("the route responds", lambda: "" not in self._versions())
        for kind, promise in self.promises.items():
            self._wait(f"the result of {kind} is there", promise)

    def _wait(self, what: str, condition: Callable[[], object]):
        found = wait_for(what, ignoring_errors(lambda: self.shop.damage() or condition()), TIMEOUT)
        assert not self.shop.damage()
        return found

    def _volume(self):
        return inspect(self._cluster, VOLUME)

    def _visits(self) -> list[tuple[str, str]]:
        self._root = self._root or self._cluster.pyswarm("m1", "cert", "root")
        return [visit(host.address, self._root) for host in self._cluster.hosts]

    def _versions(self) -> set[str]:
        return {version for version, _ in self._visits()}


@pytest.mark.timeout(900 + 120 * CUTS)
def test_nothing_acknowledged_is_lost_and_no_task_has_a_damaged_file(tmp_path: Path) -> None:
    print(f"PYSWARM_POWER_SEED={SEED}", flush=True)
    rng, cuts = Random(SEED), Counter[str]()
    with new_hosts(1, 1, native=["w1"], disk_size=4 << 30) as cluster:
        cluster.form()
        new_repository(tmp_path / "backups" / VOLUME)
        cluster.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
        cluster.pyswarm("m1", "volume", "target", "create", "offsite", str(tmp_path / "backups"), "--secret", "keys")
        user, (m1, w1) = User(cluster, tmp_path), cluster.hosts
        with user.ledger.writing():
            for kind in WEIGHTS:
                user.complete(kind)
                user.check()
            for number in range(1, CUTS + 1):
                (kind,) = rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
                victims, delay = rng.choice([[m1], [w1], [m1, w1]]), rng.uniform(0, 1.2) * user.seconds[kind]
                has_succeeded = user.run(kind, delay, victims)
                names, moment = "+".join(host.name for host in victims), "after" if has_succeeded else "during"
                print(f"{time.strftime('%T')} cut {number}: {names} at {delay:.1f} s, {moment} {kind}", flush=True)
                cuts[f"{moment} {kind}"] += 1
                for host in victims:
                    host.poweron()
                wait_for("both nodes are back", lambda: all(_is_active(cluster, host) for host in (m1, w1)), TIMEOUT)
                if not has_succeeded:
                    user.complete(kind)
                user.check()
        assert user.shop.has_cron_run()
        print(f"{len(user.ledger.acknowledged)} acknowledged rows; cuts: {dict(sorted(cuts.items()))}")


def _has_socket(pid: int) -> bool:
    with suppress(OSError):
        return any(os.readlink(file).startswith("socket:") for file in Path(f"/proc/{pid}/fd").iterdir())
    return False


def _is_active(cluster: Cluster, host: Host) -> bool:
    def ask() -> bool:
        state = cluster.api(host.name).get("/info")["Swarm"]["LocalNodeState"]
        return state == "active" and cluster.nodes()[host.name]["Status"]["State"] == "ready"

    return cluster.api(host.name).is_up() and bool(ignoring_errors(ask)())
