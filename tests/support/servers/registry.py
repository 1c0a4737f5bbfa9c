"""Run a registry that requires a password, on the loopback address of a PrivateEngine."""

import base64
import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.servers.engine import PrivateEngine
from tests.support.servers.engine_api import EngineApi
from tests.support.waiting import wait_for

ADDRESS = "127.0.0.1:5000"
USER, PASSWORD = "alice", "wonderland"
_HTPASSWD = "alice:$2y$05$0wh3ZS31hFQgSYojlNTfaei9D.imajMsP/5/9F7DAfm3a7tvqVRHi\n"
"""The user and the hash of the password."""
_CONFIG = """
version: 0.1
log: {{level: error}}
storage: {{filesystem: {{rootdirectory: {folder}/data}}}}
http: {{addr: "{address}"}}
auth: {{htpasswd: {{realm: test, path: {folder}/htpasswd}}}}
"""


def credentials(password: str = PASSWORD, address: str = ADDRESS) -> str:
    """Return the value of the header X-Registry-Auth."""
    given = {"username": USER, "password": password, "serveraddress": address}
    return base64.urlsafe_b64encode(json.dumps(given).encode()).decode()


def registry_command(folder: Path, address: str) -> tuple[str, ...]:
    """Write the registry's configuration into `folder`, and return the command that serves it."""
    (folder / "htpasswd").write_text(_HTPASSWD)
    (folder / "config.yml").write_text(_CONFIG.format(folder=folder, address=address))
    return "docker-registry", "serve", str(folder / "config.yml")


@contextmanager
def registry(engine: PrivateEngine, folder: Path) -> Iterator[str]:
    """Run the registry, push the engine's busybox image to it, and yield the image's name in the registry."""
    process = engine.run(*registry_command(folder, ADDRESS))
    try:
        yield push_busybox(engine)
    finally:
        process.kill()
        process.wait()


def push_busybox(engine: EngineApi) -> str:
    """Wait for the registry, push the engine's busybox image, and return its name in the registry."""
    image, headers = f"{ADDRESS}/busybox", {"X-Registry-Auth": credentials()}
    engine.request("POST", f"/images/busybox/tag?repo={image}&tag=v1")
    wait_for("the registry accepts the image", lambda: _pushed(engine, image, headers))
    engine.request("DELETE", f"/images/{image}:v1")
    return f"{image}:v1"


def _pushed(engine: EngineApi, image: str, headers: dict[str, str]) -> bool:
    return b'"error"' not in engine.ask("POST", f"/images/{image}/push?tag=v1", headers=headers)
