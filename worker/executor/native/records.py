"""What is stored about a container, and how it is read and written.

The files are replaced atomically, but never synced: a crash of the host also ends the container.
"""

import json
import os
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Any

from core import codec
from core.errors import InvalidArgument
from core.model import Mount, PortConfig, Task, TaskSpec
from worker.executor.native.process import ProcessId

DAMAGED = (ValueError, KeyError, TypeError, InvalidArgument)
"""The errors for a file that a crash of the host has left incomplete."""


@dataclass(frozen=True, slots=True)
class Record:
    """All that is decided when a container is created."""

    id: str
    task: Task
    """Its templates are expanded."""
    cgroup: str
    created_at: int = 0
    """Nanoseconds since the epoch, like all times here."""
    boot: str = ""
    """The result of `current_boot` at this time."""
    runtime: str = ""
    image_id: str = ""
    image_config: Mapping[str, Any] = field(default_factory=dict)
    layers: tuple[Path, ...] = ()
    """The highest is the first."""
    files: tuple[Mount, ...] = ()
    """The bind mounts of secrets and configs."""
    inherited: tuple[Mount, ...] = ()
    """The volumes and bind mounts that a sidecar gets from its main container."""


class Status(StrEnum):
    CREATED = "created"
    """The task's own program has not run. So a start that was interrupted can be repeated."""
    RUNNING = "running"
    EXITED = "exited"


@dataclass(frozen=True, slots=True)
class State:
    status: Status = Status.CREATED
    process: ProcessId | None = None
    """The container's first process; None unless it runs."""
    monitor: ProcessId | None = None
    address: str = ""
    ports: tuple[PortConfig, ...] = ()
    started_at: int = 0
    finished_at: int = 0
    exit_code: int = 0
    is_oom: bool = False
    error: str = ""

    @property
    def pid(self) -> int:
        return self.process.pid if self.process else 0


@cache
def current_boot() -> str:
    """Return a text that changes when the host restarts, also if the host is a container with a shared kernel."""
    return f"{Path('/proc/sys/kernel/random/boot_id').read_text().strip()}-{ProcessId.of(1).start_time}"


def write_record(path: Path, record: Record) -> None:
    """Write the record without the password of the image's registry."""
    spec = record.task.spec
    spec = replace(spec, container=replace(spec.container, registry_auth=""))
    plain = {name: getattr(record, name) for name in Record.__slots__}
    converted: dict[str, Any] = {
        "task": [_packed(record.task), _packed(spec)],
        "layers": list(map(str, record.layers)),
        "files": list(map(_packed, record.files)),
        "inherited": list(map(_packed, record.inherited)),
    }
    write_json(path, plain | converted)


def read_record(path: Path) -> Record:
    """Raises OSError, and the errors in `DAMAGED`."""
    found = json.loads(path.read_bytes())
    task, spec = map(b64decode, found["task"])
    converted: dict[str, Any] = {
        "task": replace(codec.load(Task, task), spec=codec.load(TaskSpec, spec)),
        "layers": tuple(map(Path, found["layers"])),
        "files": tuple(codec.load(Mount, b64decode(text)) for text in found["files"]),
        "inherited": tuple(codec.load(Mount, b64decode(text)) for text in found.get("inherited", ())),
    }
    return Record(**_known(Record, found) | converted)


def write_state(path: Path, state: State) -> None:
    write_json(path, asdict(state) | {"ports": list(map(_packed, state.ports))})


def read_state(path: Path) -> State:
    """Return the state of a new container if the file is missing. Raises OSError, and the errors in `DAMAGED`."""
    if not path.exists():
        return State()
    found = json.loads(path.read_bytes())
    converted: dict[str, Any] = {
        "status": Status(found["status"]),
        "ports": tuple(codec.load(PortConfig, b64decode(text)) for text in found["ports"]),
        **{name: found[name] and ProcessId(*found[name]) for name in ("process", "monitor")},
    }
    return State(**_known(State, found) | converted)


def write_json(path: Path, value: object) -> None:
    new = path.with_suffix(".new")
    new.write_text(json.dumps(value))
    os.replace(new, path)


def _packed(value: object) -> str:
    return b64encode(codec.dump(value)).decode()


def _known(kind: type[Record | State], found: Mapping[str, Any]) -> dict[str, Any]:
    """Leave out the fields that a newer version has written, so that a downgrade keeps the containers."""
    return {name: value for name, value in found.items() if name in kind.__slots__}
