"""What a daemon says about itself in the headers of a ping, by which a command recognizes it and its version."""

from collections.abc import Mapping
from email.message import Message
from typing import NamedTuple

from core.formats import FORMAT

FORMAT_HEADER = "Pyswarm-Feature-Level"


class Greeting(NamedTuple):
    server: str
    """The program's name, without its version."""
    version: str
    """Empty if it is unknown."""
    is_older: bool
    """Whether it lacks the format of this command's version."""


def greeting_headers(version: str) -> dict[str, str]:
    return {"Server": f"pyswarm/{version} (linux)", FORMAT_HEADER: str(FORMAT)}


def greeting_in(headers: Mapping[str, str] | Message) -> Greeting:
    product = headers.get("Server", "").partition(" ")[0]
    server, _, version = product.partition("/")
    return Greeting(server, version, is_older=int(headers.get(FORMAT_HEADER, 0)) < FORMAT)
