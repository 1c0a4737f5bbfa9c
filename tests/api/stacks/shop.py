"""The stack `shop`, for tests of the commands that deploy releases."""

import json
from base64 import b64encode
from dataclasses import replace
from pathlib import Path
from random import Random

from core.model import LogLine, Task, TaskState
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.waiting import eventually

AFTER_MIGRATION = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
_LONG_SWITCH = {"order": "start-first", "monitor": "1h"}
LONG_WATCH = {"expose": [80], "deploy": {"update_config": _LONG_SWITCH, "rollback_config": _LONG_SWITCH}}
"""This cluster does not advance its clock for a switch, so the watch lasts until `end_watch`."""


class Shop:
    def __init__(self, pyswarm: PyswarmCli, cluster: MemoryCluster, folder: Path) -> None:
        self.pyswarm, self.cluster, self.file = pyswarm, cluster, folder / "compose.yaml"
        self.command = ("stack", "deploy", "--resolve-image=never", "-c", str(self.file), "shop")

    def write(self, version: int, migrates: bool = False, **web: object) -> None:
        own = {"image": f"app:{version}", "environment": {"PASSWORD": f"hidden{version}"}}
        services = {"db": {"image": "db"}, "web": own | web | (AFTER_MIGRATION if migrates else {})}
        self.file.write_text(json.dumps({"services": services | ({"migrate": own} if migrates else {})}))

    async def deploy(self, version: int, *flags: str, **web: object) -> Result:
        self.write(version, **web)
        return await self.pyswarm.run(*self.command, *flags)

    def image(self, name: str = "web") -> str:
        return self.cluster.store.service_by_name(f"shop_{name}").spec.task.container.image

    async def migration(self) -> Task:
        def find() -> Task | None:
            running = (task for task in self.cluster.store.tasks() if task.status.state is TaskState.RUNNING)
            return next((task for task in running if task.service_name == "shop_migrate"), None)

        await eventually("a migration runs", find)
        return find()

    async def end_migration(self, error: str = "") -> None:
        task = await self.migration()
        self.cluster.lines.append(LogLine(task.service_id, task.node_id, task.id, START, True, b"column exists\n"))
        status = replace(task.status, state=TaskState.FAILED if error else TaskState.COMPLETE, err=error)
        await self.cluster.write(lambda tx: tx.update(replace(task, status=status)))


def large_services(count: int) -> dict[str, object]:
    """Return services of 65 KiB each, which compress badly."""
    random = Random(0)
    return {
        f"s{n}": {"image": "app", "labels": {"data": b64encode(random.randbytes(50_000)).decode()}}
        for n in range(count)
    }


def outages(result: Result) -> list[str]:
    return [line for line in result.stderr.splitlines() if line.startswith("! ")]
