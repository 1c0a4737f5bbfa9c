"""Keeps the ingress state from a daemon's stop to its next start.

Without a leader, the next daemon could otherwise neither take clients from a lost node, nor give them back.
"""

from contextlib import suppress
from pathlib import Path

from core import codec
from core.errors import InvalidArgument
from core.files import replace_private_file
from core.logs import logger
from core.model import IngressState

log = logger("ingress")


def save(path: Path, state: IngressState) -> None:
    try:
        replace_private_file(path, codec.dump(state))
    except OSError as error:
        log.warning("cannot save the published ports; they stay as they are until a leader responds", error=str(error))


def load(path: Path, version: object) -> IngressState | None:
    """Return the saved state if it has the `version` of the running relay's plan. Any other one is outdated."""
    with suppress(OSError, InvalidArgument):
        state = codec.load(IngressState, path.read_bytes())
        if state.version == version:
            return state
    return None
