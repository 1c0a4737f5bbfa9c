"""Reads the data of Swarm's secrets, which its API hides, through a short-lived service on this node.

The service runs this machine's `sleep` in an empty image, so it needs no registry and ends by itself. Its files are
read through /proc, and exist only in memory. As a program, this module removes the service if the command is killed.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from io import BytesIO
from pathlib import Path

from core.docker.system_mounts import system_mounts
from core.errors import FailedPrecondition
from core.programs import module_command
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import ApiError, OperationFailed, unless_not_found
from pyswarm.client.migration.clusters import READER_LABEL, EngineClient
from pyswarm.common import api

_LIFETIME = 60
"""Seconds until the task ends by itself. This is also the timeout of its start."""
_POLL = 0.05
_EMPTY_ARCHIVE = bytes(1024)
_FAILED = ("complete", "shutdown", "failed", "rejected", "remove", "orphaned")


def read_secrets(engine: Client, node_id: str, secrets: Sequence[api.Secret]) -> dict[str, bytes]:
    """Return the data of Swarm's `secrets` by name. `node_id` is this machine's node, which must be active."""
    if not secrets:
        return {}
    if os.geteuid():
        raise FailedPrecondition("only root can read Swarm's secrets: run this command as root")
    name = f"pyswarm-secret-reader-{os.urandom(4).hex()}"
    with _removed_afterwards(engine, name):
        service = engine.post(
            ApiPath[api.Created]("/services/create"), _service(name, _empty_image(engine, name), node_id, secrets)
        )
        container = engine.get(
            ApiPath[api.ContainerDetails](f"/containers/{_running_container(engine, service['ID'])}/json")
        )
        folder = Path(f"/proc/{container['State']['Pid']}/root/{name}")
        try:
            return {item["Spec"]["Name"]: (folder / item["ID"]).read_bytes() for item in secrets}
        except OSError as error:
            raise OperationFailed(
                f"cannot read Swarm's secrets in {folder} ({error.strerror}): run this command on the engine's "
                "machine, outside any container"
            ) from None


def remove_readers(engine: Client, name: str = "") -> None:
    """Remove the service, container and image of the reader `name`, or of all readers."""
    query = {"filters": {"label": {f"{READER_LABEL}={name}" if name else READER_LABEL: True}}}
    for service in engine.get("/services", query):
        unless_not_found(engine.delete, f"/services/{service['ID']}")
    deadline = time.monotonic() + 10
    while engine.get("/containers/json", {**query, "all": True}) and time.monotonic() < deadline:
        time.sleep(_POLL)
    for image in engine.get(ApiPath[list[api.Identified]]("/images/json"), query):
        with suppress(ApiError):  # Its container is not gone yet. The next call removes the image, which is empty.
            engine.delete(f"/images/{image['Id']}")


@contextmanager
def _removed_afterwards(engine: Client, name: str) -> Iterator[None]:
    """Remove the reader when the block ends. A process in a session of its own does it if this process is killed."""
    command = [*module_command(__name__), engine.host, name]
    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, start_new_session=True) as guard:
        try:
            yield
        finally:
            remove_readers(engine, name)
            guard.kill()


def _empty_image(engine: Client, name: str) -> str:
    """Create an image without files, and return its id. Swarm pulls no image that is named by its id."""
    query = {"fromSrc": "-", "repo": name, "changes": f"LABEL {READER_LABEL}={name}"}
    engine.upload("/images/create", BytesIO(_EMPTY_ARCHIVE), query, {"Content-Type": "application/x-tar"})
    return engine.get(ApiPath[api.Identified](f"/images/{name}/json"))["Id"]


def _service(name: str, image: str, node_id: str, secrets: Sequence[api.Secret]) -> dict[str, object]:
    """Return the reader's spec. Only root may read the files, so the task itself cannot."""
    container = {
        "Image": image,
        "Labels": {READER_LABEL: name},
        "Command": [shutil.which("sleep") or "/bin/sleep", str(_LIFETIME)],
        "User": "65534:65534",
        "CapabilityDrop": ["ALL"],
        "StopSignal": "SIGKILL",
        "Mounts": system_mounts(),
        "Secrets": [
            {
                "SecretID": item["ID"],
                "SecretName": item["Spec"]["Name"],
                "File": {"Name": f"/{name}/{item['ID']}", "UID": "0", "GID": "0", "Mode": 0o400},
            }
            for item in secrets
        ],
    }
    template = {
        "ContainerSpec": container,
        "RestartPolicy": {"Condition": "none"},
        "Placement": {"Constraints": [f"node.id=={node_id}"]},
        "LogDriver": {"Name": "none"},
    }
    return {"Name": name, "Labels": {READER_LABEL: name}, "TaskTemplate": template}


def _running_container(engine: Client, service_id: str) -> str:
    """Wait until the service's task runs, and return the id of its container."""
    deadline, state, error = time.monotonic() + _LIFETIME, "new", ""
    while state not in _FAILED and time.monotonic() < deadline:
        for task in engine.get("/tasks", {"filters": {"service": {service_id: True}}}):
            state, error = task["Status"]["State"], task["Status"].get("Err", "")
            if state == "running":
                return task["Status"]["ContainerStatus"]["ContainerID"]
        time.sleep(_POLL)
    raise OperationFailed(
        f"Swarm has not started the task that reads its secrets ({error or state}): correct this and repeat the command"
    )


if __name__ == "__main__":
    sys.stdin.buffer.read()
    time.sleep(1)  # The engine may still be working on the command's last request.
    remove_readers(EngineClient(sys.argv[1]), sys.argv[2])
