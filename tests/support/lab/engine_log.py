"""Records when containers start and end, from the events of the hosts' engines, so independently of pyswarm."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

_FILTERS = ("type=container", "label=com.docker.swarm.task.id", "event=start", "event=kill", "event=die")


@dataclass
class Container:
    """A task's container. The times are seconds since 1970."""

    host: str
    service: str
    task_id: str
    version: int
    """The value of the label `version`; 0 without it."""
    started: float
    stopped: float | None = None
    """When the engine sent it the first signal. A container that ends by itself gets none."""
    ended: float | None = None
    exit_code: int | None = None

    def __str__(self) -> str:
        text = f"{self.service} v{self.version} on {self.host} (task {self.task_id}): started {clock(self.started)}"
        if self.stopped is not None:
            text += f", stopped {clock(self.stopped)}"
        return text

    def runs_at(self, moment: float) -> bool:
        return self.started <= moment and (self.ended is None or moment < self.ended)


class EngineLog:
    def __init__(self, files: dict[str, Path]) -> None:
        self._files = files

    def containers(self) -> list[Container]:
        """Return the containers that have started since the recording began, oldest first."""
        found = [container for host, file in self._files.items() for container in _read(host, file)]
        return sorted(found, key=lambda container: container.started)

    def of(self, service: str) -> list[Container]:
        return [container for container in self.containers() if container.service == service]

    def wait_for(self, service: str, number: int = 1) -> Container:
        """Wait until `number` containers of the service have started, and return the last of them."""
        wait_for(f"container {number} of {service} starts", lambda: len(self.of(service)) >= number, timeout=120)
        return self.of(service)[number - 1]


@contextmanager
def recording(cluster: Cluster, folder: Path, without: str = "") -> Iterator[EngineLog]:
    """Write the events of each host's engine to a file in `folder`, until the block ends. `without` names a host."""
    hosts = [host for host in cluster.hosts if host.name != without]
    files = {host.name: folder / f"{host.name}-events.jsonl" for host in hosts}
    flags = ["--format={{json .}}", f"--since={time.time()}", *(f"--filter={text}" for text in _FILTERS)]
    with ExitStack() as stack:
        readers = []
        for host in hosts:
            output = stack.enter_context(files[host.name].open("w"))
            command = ["docker", "--host", f"unix://{host.path(ENGINE_SOCKET)}", "events", *flags]
            readers.append(stack.enter_context(subprocess.Popen(command, stdout=output)))
            stack.callback(readers[-1].terminate)
        yield EngineLog(files)
        assert all(reader.poll() is None for reader in readers), "the events of an engine are incomplete"


def clock(moment: float) -> str:
    """Return the time of day with milliseconds."""
    return datetime.fromtimestamp(moment).time().isoformat("milliseconds")


def _read(host: str, file: Path) -> list[Container]:
    containers: dict[str, Container] = {}
    complete_lines = file.read_text().split("\n")[:-1]
    for event in map(json.loads, complete_lines):
        attributes = event["Actor"]["Attributes"]
        task_id = attributes["com.docker.swarm.task.id"]
        moment = event["timeNano"] / 1e9
        container = containers.get(event["Actor"]["ID"])
        if event["Action"] == "start":
            service = attributes["com.docker.swarm.service.name"]
            version = int(attributes.get("version", 0))
            containers[event["Actor"]["ID"]] = Container(host, service, task_id, version, moment)
        elif container is None:
            continue  # it started before the recording
        elif event["Action"] == "kill":
            container.stopped = container.stopped or moment
        else:
            container.ended = moment
            container.exit_code = int(attributes["exitCode"])
    return list(containers.values())
