"""Checks that the Docker Engine can start a container. An engine responds normally even if its runtime fails."""

import asyncio
import secrets

from core.system_mounts import system_mounts
from pyswarm.tools.check.findings import Finding, Status
from worker.engine.calls import Engine, EngineError, EngineGone

_SECONDS = 60
_ADVICE = "update runc and containerd to the versions that this engine needs, or see `journalctl -u docker`"


async def container_finding(url: str) -> Finding:
    """Run this machine's shell in a container without an image or a network. The engine then removes it."""
    host = {"Mounts": system_mounts(), "NetworkMode": "none", "AutoRemove": True}
    config = {"Cmd": ["/bin/sh", "-c", ":"], "User": "65534", "HostConfig": host}
    engine, container = Engine(url), None
    try:
        async with asyncio.timeout(_SECONDS):
            container, _ = await engine.create(f"pyswarm-check-{secrets.token_hex(4)}", config)
            await engine.start(container)
    except (EngineError, EngineGone, TimeoutError) as error:
        if container and isinstance(error, EngineError):
            return Finding("containers", Status.ERROR, f"the Docker Engine starts no container ({error}): {_ADVICE}")
        return Finding("containers", Status.UNKNOWN, f"no container could be tried: {str(error) or 'timeout'}")
    finally:
        await engine.close()
    return Finding("containers", Status.OK, "the Docker Engine starts containers")
