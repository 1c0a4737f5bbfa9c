"""The file in which a context keeps its login at a gateway."""

import json
import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from core.errors import FailedPrecondition, InvalidArgument
from core.files import replace_private_file
from pyswarm.client.gateway.dialer import Dialer
from pyswarm.client.gateway.tunnel import GatewayTunnel
from pyswarm.common import api
from pyswarm.common.gateway import parse_link


def store_login(file: Path, dialer: Dialer, login: api.Login) -> None:
    """Store the token, the root, and the managers' present addresses with the one that has worked first."""
    addresses = tuple(dict.fromkeys((dialer.addresses[0], *login["Managers"])))
    link = replace(dialer.link, addresses=addresses, secret=login.get("Token") or dialer.link.secret)
    if link != dialer.link or not file.exists():
        # Commands that run at the same time must not share a temporary file.
        replace_private_file(
            own := file.with_name(f".{file.name}.{os.getpid()}"),
            json.dumps({"Link": link.text, "Root": dialer.root}).encode(),
        )
        own.replace(file)


def stored_tunnel(file: Path) -> GatewayTunnel:
    """Raises FailedPrecondition if the file is missing or damaged."""
    try:
        stored = json.loads(file.read_bytes())
        dialer = Dialer(parse_link(stored["Link"]), str(stored["Root"]))
    except (FileNotFoundError, ValueError, LookupError, TypeError, AttributeError, InvalidArgument):
        raise FailedPrecondition(f"the context {file.stem} has no login: run `pyswarm login`") from None

    def remember(login: api.Login) -> None:
        with suppress(OSError):  # a read-only home folder must not stop the command
            store_login(file, dialer, login)

    return GatewayTunnel(dialer, remember)
