"""`recorded_daemon.py HOSTNAME ARGUMENTS...` runs a daemon that makes or opens a recording.

It simulates containers, networks and the engine's volumes. Its containers outlive it. It stores nothing about this
machine, and contacts none of the addresses in the cluster's objects.
"""

import asyncio
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Any

from core.errors import Unavailable
from core.model import Task
from pyswarm.cli.main import main
from pyswarm.daemon import main as daemon
from pyswarm.daemon.node import execution, machine, member, volumes
from tests.support.fakes.fake_executor import FakeContainer, FakeExecutor, Script
from tests.support.fakes.folder_volumes import FolderVolumes
from tests.support.processes.engineless_daemon import NoNetworks, NoRelay, SimulatedNetworks
from tests.support.processes.watched_daemon import watch_imports
from worker.bulk.port import BulkPort

VOLUMES = "native/volumes"
"""The folder of the node's volumes, in its state folder."""
SCRIPTS = {
    "succeeds": Script(runs_for=0.0),
    "exits": Script(runs_for=0.0, exit_code=3),
    "does-not-start": Script(start_error="starting container failed: no such file or directory"),
}
"""What the containers of these images do. All others run until they are stopped."""


def script_of(task: Task) -> Script:
    name, _, _ = task.spec.container.image.partition(":")
    return SCRIPTS.get(name, Script())


class LastingContainers(FakeExecutor):
    """Has a running container for each task that the daemon has found in its database."""

    def resume(self, task_ids: Collection[str]) -> None:
        loop = asyncio.get_running_loop()
        for task_id in task_ids:
            ended, unhealthy = loop.create_future(), loop.create_future()
            self.containers[task_id] = FakeContainer(ended, unhealthy, "172.17.0.2", started=True)


async def wait_for_ever(*_: object) -> None:
    await asyncio.Event().wait()


async def refuse_connection(*_: object) -> None:
    raise Unavailable("simulated nodes have no relay")


def simulate(hostname: str, state: Path) -> None:
    new_agent, new_storage = member.Agent, volumes.LocalStorage

    def storage(_engine: object, *others: Any) -> Any:
        return new_storage(FolderVolumes(state / VOLUMES), *others)

    def agent(**parts: Any) -> Any:
        # Without these parts, the node describes neither this machine's disks nor its load.
        own = {name: part for name, part in parts.items() if name not in ("reports", "shortages", "overloads")}
        return new_agent(**own | {"networks": SimulatedNetworks()})

    replacements = (
        (member, "Agent", agent),
        (member, "RelayPorts", NoRelay),
        (member, "open_networks", lambda *_, **__: NoNetworks()),
        (member.Member, "_leader_work", lambda *_: {}),  # it sends messages, and runs backups
        (member.Member, "_hang_checks", lambda _: []),  # a busy machine would fail them
        (execution, "ContainerExecutor", lambda *_, **__: LastingContainers(hostname, script=script_of)),
        (volumes, "LocalStorage", storage),
        (BulkPort, "connect", refuse_connection),
        (machine, "read_hardware", lambda: machine.Machine(f"machine-{hostname}", hostname, ())),
        (daemon, "_run_gateway", wait_for_ever),  # its port may be in use
    )
    for owner, name, replacement in replacements:
        assert hasattr(owner, name), name
        setattr(owner, name, replacement)


if __name__ == "__main__":
    _, name_of_host, *sys.argv[1:] = sys.argv
    watch_imports()
    simulate(name_of_host, Path(sys.argv[sys.argv.index("--state-dir") + 1]))
    main()
