"""Parsing of `--security-opt` and of the compose key `security_opt`."""

import json
import re
from pathlib import Path

from core.errors import InvalidArgument
from pyswarm.client.inputs.files import read_text

_SECCOMP = "seccomp="


def parse_security_option(text: str, folder: Path = Path()) -> str:
    """Return the option in the form `NAME=VALUE`, with the content of a seccomp profile in place of its path.

    Docker also accepts `NAME:VALUE`. A relative path starts at `folder`. Raises InvalidArgument.
    """
    text = "label=disable" if text == "disable" else re.sub("^([a-z-]+):", r"\1=", text)
    path = text.removeprefix(_SECCOMP)
    if path in (text, "unconfined", "builtin"):
        return text
    try:
        profile = json.loads(read_text(folder / path, "the seccomp profile"))
    except ValueError, RecursionError:
        profile = None
    if not isinstance(profile, dict):
        raise InvalidArgument(f"the seccomp profile {folder / path} is not a JSON object")
    return _SECCOMP + json.dumps(profile, separators=(",", ":"))
