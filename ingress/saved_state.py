"""Keeps the ingress state for the next daemon, which may follow a crash.

Without a leader, the next daemon could otherwise neither take clients from a lost node, nor give them back.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

from core import codec
from core.errors import InvalidArgument
from core.files import replace_private_file
from core.logs import logger
from core.model import IngressState

_PAUSE = 1.0
"""The least time (s) between two writes."""

log = logger("ingress")


async def keep_saved(path: Path, current: Callable[[], IngressState], changed: asyncio.Event) -> None:
    """Save the current state after each change, until cancelled. So a slow disk delays no change of the ports."""
    while True:
        await changed.wait()
        changed.clear()
        try:
            await asyncio.to_thread(replace_private_file, path, codec.dump(current()))
        except OSError as error:
            log.warning("cannot save the published ports for the daemon's next start", error=str(error))
        await asyncio.sleep(_PAUSE)


def load(path: Path, version: object) -> IngressState | None:
    """Return the saved state if it has the `version` of the running relay's plan. Any other one is outdated."""
    try:
        state = codec.load(IngressState, path.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, InvalidArgument) as error:
        log.warning("the saved ports are damaged; waiting for the leader's", path=str(path), error=str(error))
        return None
    return state if state.version == version else None
