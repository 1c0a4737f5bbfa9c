"""Checks that the Docker Engine can start a container. An engine responds normally even if its runtime fails."""

import asyncio
import secrets

from core.errors import FailedPrecondition, Unavailable
from core.system_mounts import system_mounts
from worker.engine.calls import Engine, EngineError, EngineGone

_SECONDS = 60


async def start_container(url: str) -> None:
    """Run this machine's shell in a container without an image or a network. The engine then removes it."""
    host = {"Mounts": system_mounts(), "NetworkMode": "none", "AutoRemove": True}
    config = {"Cmd": ["/bin/sh", "-c", ":"], "User": "65534", "HostConfig": host}
    engine, container = Engine(url), None
    try:
        async with asyncio.timeout(_SECONDS):
            container, _ = await engine.create(f"pyswarm-check-{secrets.token_hex(4)}", config)
            await engine.start(container)
    except (EngineError, EngineGone, TimeoutError) as error:
        kind = FailedPrecondition if container and isinstance(error, EngineError) else Unavailable
        raise kind(str(error) or "timeout") from error
    finally:
        await engine.close()
