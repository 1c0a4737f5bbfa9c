"""A project's folder with a cluster of one node, which fills and updates its volumes with the product's code."""

import asyncio
import os
import subprocess
from contextlib import asynccontextmanager
from pathlib import Path

from core.clock import WallClock
from core.model import ContainerSpec, Mount, Task, TaskSpec, TaskState, TaskStatus
from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.project_paths import converted
from pyswarm.client.project_files.deployed import ClusterState, mounts_of
from pyswarm.client.project_files.upload import Archive
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.mounts import read_mount
from worker.project_files.mounts import ProjectFiles
from worker.volumes.engine import EngineVolume, VolumesFolder
from worker.volumes.storage import LocalStorage


class Node:
    """Stands in for the engine and the blob store. Each call has a new `ProjectFiles`, as after a restart."""

    def __init__(self, folder: Path) -> None:
        self.volumes = folder / "volumes"
        self.volumes.mkdir(parents=True)
        self.manifests: dict[str, bytes] = {}
        self.is_down = False
        self.running: list[Mount] = []
        """The mounts of the tasks that run."""

    def data(self, volume: str) -> Path:
        return self.volumes / volume / "_data"

    def store(self, archive: Archive) -> None:
        self.path(archive.digest).write_bytes(b"".join(archive.tree.chunks()))
        self.manifests[archive.reference] = archive.manifest

    def start(self, mounts: list[Mount]) -> None:
        async def root_user() -> int:
            return 0

        self._run(lambda files: files.before_start(_task("t", mounts), (0, 0), root_user))

    def end(self, mounts: list[Mount]) -> None:
        self._run(lambda files: files.after_end(_task("t", mounts), (0, 0)))

    def compare(self, volume: str, keys: list[str]) -> dict:
        if self.is_down:
            return {"Nodes": [], "Unreachable": ["w1 is down"]}
        files = self._run(lambda files: files.describe(volume, keys))
        return {"Nodes": [files | {"NodeID": "w1"}] if files else [], "Unreachable": []}

    async def folder(self) -> VolumesFolder:
        return VolumesFolder(self.volumes, (os.getuid(), os.getgid()))

    async def volume(self, name: str) -> EngineVolume | None:
        return EngineVolume(name) if self.data(name).exists() else None

    async def create(self, name: str, labels: object) -> None:
        self.data(name).mkdir(parents=True)

    def path(self, digest: str) -> Path:
        return self.volumes.with_name(digest)

    def read(self, digest: str, limit: int) -> bytes:
        return next(manifest for reference, manifest in self.manifests.items() if reference.endswith(digest))

    @asynccontextmanager
    async def _fetch(self, reference: str):
        yield self

    def _run(self, work):
        async def run():
            storage = LocalStorage(self, WallClock(), images=None, puller=None)
            folders = (self.volumes.with_name("files"), self.volumes.with_name("parts"))
            files = ProjectFiles(*folders, self._fetch, storage, lambda: [_task("r", self.running)])
            try:
                return await work(files)
            finally:
                files.close()
                await storage.close()

        return asyncio.run(run())


class Project:
    """A project's folder, and the objects that its deployments have left in a cluster."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "project"
        self.home = folder / "home"
        self.node = Node(folder / "node")
        self.specs, self.volumes, self.paths = [], {}, []
        self.copies: dict[str, str] = {}
        """The text in each task's own copy of a single file, by the task's id."""

    def fetch_copies(self, bind, folder: Path) -> None:
        for task, text in self.copies.items():
            (folder / task).write_text(text)

    def write(self, *names: str, text: str = "text") -> None:
        for name in names:
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def track(self, *names: str) -> None:
        """Make the folder a Git repository that tracks these files."""
        for arguments in (("init", "-q"), ("add", "--", *names)):
            subprocess.run(("git", *arguments), cwd=self.folder, check=True, capture_output=True)

    def deploy(
        self, *leave: str, copies: bool = True, deploy: str = "{}", starts: bool = True, **services: str
    ) -> dict[str, str]:
        """Deploy services with these lists of volumes. Return what each `SERVICE:TARGET` gets."""
        lines = (f"  {key}: {{image: a, deploy: {deploy}, volumes: [{items}]}}\n" for key, items in services.items())
        self.write("compose.yml", text=f"services:\n{''.join(lines)}")
        stack = load([str(self.folder / "compose.yml")], {"HOME": str(self.home)})
        specs = [service_body(stack, "shop", key) for key in stack.services]
        deployed = [{"Spec": spec} for spec in self.specs]
        volumes = list(self.volumes.values())
        state = ClusterState(
            deployed, volumes, self.paths, self.node.manifests.__contains__, self.compare, self.fetch_copies, pins=False
        )
        self.result = converted(stack, "shop", specs, state, copies, leave)
        self.result.check([spec["Name"] for spec in specs])
        for archive in self.result.archives:
            self.node.store(archive)
        self.specs = specs
        if starts:
            self.start(specs)
        found = {}
        for spec in specs:
            for mount in mounts_of(spec):
                options, name = mount.get("VolumeOptions") or {}, mount["Source"]
                if options:
                    self.volumes[name] = {"Name": name, "Bound": True, "HasData": True, "Labels": options["Labels"]}
                place = f"{name}/{options.get('Subpath', '')}".rstrip("/") if options else name
                found[f"{spec['Name'][5:]}:{mount['Target']}"] = "copy" if mount.get("Files") and not options else place
        return found

    def start(self, specs: list[dict]) -> None:
        """Start a task with each of these specs."""
        self.node.start(_volume_mounts(specs))

    def roll_back(self, specs: list[dict]) -> None:
        self.specs = specs
        self.start(specs)

    def compare(self, volume: str, keys: list[str]) -> dict:
        self.node.running = _volume_mounts(self.specs)
        return self.node.compare(volume, keys)

    def end(self, specs: list[dict], running: list[dict]) -> None:
        """End the tasks with `specs`, beside those with the specs `running`."""
        self.node.running = _volume_mounts(running)
        self.node.end(_volume_mounts(specs))

    def sent(self) -> dict[str, list[str]]:
        return {item.path: [str(entry.name) for entry in item.tree.entries[1:]] for item in self.result.archives}


def _task(letter: str, mounts: list[Mount]) -> Task:
    spec = TaskSpec(ContainerSpec(mounts=tuple(mounts)))
    return Task(letter * 25, spec=spec, desired_state=TaskState.RUNNING, status=TaskStatus(state=TaskState.RUNNING))


def _volume_mounts(specs: list[dict]) -> list[Mount]:
    return [read_mount(Fields(mount)) for spec in specs for mount in mounts_of(spec) if "VolumeOptions" in mount]
