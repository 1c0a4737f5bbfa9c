"""Runs the cases on a backend in new namespaces, because a backend changes its host's network and mounts.

In there, this module is the program: `python -m tests.support.contract.sandbox KIND FOLDER CGROUP CASES SEED...`.
"""

import asyncio
import json
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Awaitable, Sequence
from contextlib import AbstractAsyncContextManager, closing
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlencode

import pytest

from core.event_loop import run_on_event_loop
from pyswarm.tools.dev.image import FULL_NAME, built_from_busybox
from tests.support.contract import cases, image_files, readiness, sidecars, views
from tests.support.servers.engine import PrivateEngine, remove_cgroups
from tests.support.servers.engine_node import Node, running
from worker.database import MemoryDatabase
from worker.executor.backend import BackendSettings
from worker.executor.containers import Container, Containers, Running
from worker.executor.factory import open_backend
from worker.executor.files import TaskFiles
from worker.executor.native.images.podman import podman_command
from worker.executor.secrets_and_configs import SecretsAndConfigs

_RESTARTS = (
    cases.restarted_daemon_finds_containers_exit_codes_and_output,
    readiness.restarted_daemon_continues_to_wait_for_a_port,
    sidecars.restarted_daemon_keeps_a_group_and_stops_sidecars_of_an_ended_task,
)
_VOLUME = "VOLUME /declared"
NAMES = [case.__name__ for case in (*cases.CASES, *_RESTARTS)]
PURE_CGROUPS = "v2=/sys/fs/cgroup/unified; if mountpoint -q $v2; then umount $v2; mount -t tmpfs tmpfs $v2; fi"
"""Turns hybrid cgroups, which crun may refuse, into those of v1. crun still writes files into this folder."""
_UNSHARE = ("unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")
_INIT = """
ip link set lo up
mount -t tmpfs tmpfs /run
{setup}
mount --make-rshared /
"$@" & wait $!
"""
"""The mounts are private at first, so they are shared only with an engine's. The shell reaps orphans."""
_RESULTS = "results.json"
_CASE_SECONDS = 150
SECONDS = 4 * _CASE_SECONDS
"""A timeout for a test that calls `failures`."""


class Results(NamedTuple):
    failures: dict[str, str]
    """The traceback of each case by name; empty if it has passed."""
    views: dict[str, str]
    """What the task of each seed sees."""


def failures(kind: str, setup: str = "") -> dict[str, str]:
    return results_of(kind, setup).failures


def results_of(kind: str, setup: str = "", seeds: Sequence[int] = (), with_cases: bool = True) -> Results:
    """Run the cases, and the generated tasks of `seeds`. `setup` are shell commands for the host."""
    with tempfile.TemporaryDirectory(prefix="pyswarm-contract-") as folder:
        cgroup = Path(folder).name
        command = (sys.executable, "-m", __name__, kind, folder, f"/{cgroup}", str(with_cases), *map(str, seeds))
        try:
            shell = ("sh", "-ec", _INIT.format(setup=setup), "sh")
            subprocess.run([*_UNSHARE, *shell, *command], cwd=Path(__file__).parents[3], check=True)
        finally:
            remove_cgroups(cgroup)
        return Results(*json.loads(Path(folder, _RESULTS).read_text()))


async def _failure(case: Awaitable[None]) -> str:
    try:
        async with asyncio.timeout(_CASE_SECONDS):
            await case
    except (Exception, pytest.fail.Exception) as error:
        found = traceback.TracebackException.from_exception(error, capture_locals=True)
        return "".join(found.format())
    return ""


def _translate_pids(containers: Containers) -> None:
    """Let `start` return pids of this process's namespace, as on a real host. A private engine has its own."""
    start = containers.start

    async def translated(container: Container, *rest: Any) -> Running:
        return (await start(container, *rest))._replace(pid=await asyncio.to_thread(cases.pid_of, container.id))

    containers.start = translated


async def _run_cases(kind: str, folder: Path, cgroup: str, url: str, with_cases: bool, seeds: list[str]) -> None:
    settings = BackendSettings(
        "cluster-1",
        "node-1",
        url,
        *(folder / name for name in ("native", "paused", "pulls", "builds")),
        cgroup_parent=cgroup,
    )
    database, secrets = MemoryDatabase(), SecretsAndConfigs()
    secrets.replace([cases.SECRET])

    def start() -> AbstractAsyncContextManager[Node]:
        files = TaskFiles(folder / "mounts", secrets)
        backend = open_backend(kind, settings)
        if kind == "docker":
            _translate_pids(backend.containers)
        return running(Node(backend, database, files, hook_records=folder / "hooks"))

    async def view(seed: str) -> tuple[str, str]:
        async with at_once:
            return seed, await views.view_of(node, int(seed), folder)

    failed, at_once = {}, asyncio.Semaphore(4)
    if with_cases:
        async with start() as node:
            found = await asyncio.gather(*(_failure(case(node)) for case in cases.CASES))
        found += [await _failure(case(start)) for case in _RESTARTS]
        failed = dict(zip(NAMES, found, strict=True))
    async with start() as node:
        seen = dict(await asyncio.gather(*map(view, seeds)))
    (folder / _RESULTS).write_text(json.dumps([failed, seen]))


def _main(kind: str, folder: Path, cgroup: str, with_cases: bool, seeds: list[str]) -> None:
    images = [(sidecars.IMAGE_WITH_VOLUME, built_from_busybox()), (views.IMAGE, views.image())]
    images += image_files.images()
    if kind == "docker":
        with closing(PrivateEngine()) as engine:
            for name, root in images:
                query = urlencode({"fromSrc": "-", "repo": name, "changes": _VOLUME})
                engine.request("POST", f"/images/create?{query}", root, "x-tar")
            run_on_event_loop(_run_cases(kind, folder, cgroup, engine.url, with_cases, seeds))
    else:
        command = [*podman_command(folder / "native" / "images"), "import", "--quiet"]
        subprocess.run([*command, "-", FULL_NAME], input=built_from_busybox(), check=True)
        for name, root in images:
            subprocess.run([*command, f"--change={_VOLUME}", "-", name], input=root, check=True)
        run_on_event_loop(_run_cases(kind, folder, cgroup, f"unix://{folder}/native.sock", with_cases, seeds))


if __name__ == "__main__":
    _main(sys.argv[1], Path(sys.argv[2]), sys.argv[3], sys.argv[4] == "True", sys.argv[5:])
