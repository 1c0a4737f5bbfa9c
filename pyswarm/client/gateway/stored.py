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
    secret = login.get("Token") or dialer.link.secret
    link = replace(dialer.link, addresses=addresses, secret=secret)
    if link == dialer.link and file.exists():
        return
    content = json.dumps({"Link": link.text, "Root": dialer.root}).encode()
    # Commands that run at the same time must not share a temporary file.
    temporary = file.with_name(f".{file.name}.{os.getpid()}")
    replace_private_file(temporary, content)
    temporary.replace(file)


def stored_tunnel(file: Path) -> GatewayTunnel:
    """Return a tunnel with the stored login. Raises FailedPrecondition if the file is missing or damaged."""
    try:
        stored = json.loads(file.read_bytes())
        dialer = Dialer(parse_link(stored["Link"]), str(stored["Root"]))
    except (FileNotFoundError, ValueError, LookupError, TypeError, AttributeError, InvalidArgument):
        raise FailedPrecondition(f"the context {file.stem} has no login: run `pyswarm login`") from None

    def remember(login: api.Login) -> None:
        with suppress(OSError):  # a read-only home folder must not stop the command
            store_login(file, dialer, login)

    return GatewayTunnel(dialer, remember)
