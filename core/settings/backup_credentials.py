"""Reads the secret of a backup target, which has restic's environment variables."""

import re

from core.errors import InvalidArgument
from core.text import decode_text

_REQUIRED = "RESTIC_PASSWORD"
_LINE = re.compile(r"(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)\s*=\s*(.*)")
_QUOTED = re.compile(r"""(["'])(.*?)\1(?:\s+#.*)?""")
_PREFIXES = ("RESTIC_", "AWS_", "AZURE_", "B2_", "GOOGLE_", "OS_", "ST_", "RCLONE_")
_NETWORK = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE")
"""Other variables, such as PATH and LD_PRELOAD, would decide which code runs as root on the node."""
_REPLACED = {
    "RESTIC_REPOSITORY": "the backup target has the URL",
    "RESTIC_REPOSITORY_FILE": "the backup target has the URL",
    "RESTIC_PASSWORD_FILE": f"use {_REQUIRED}",
    "RESTIC_PASSWORD_COMMAND": f"use {_REQUIRED}",
}


def parse(data: bytes) -> dict[str, str]:
    """Return the variables of lines such as `KEY=VALUE` and `export KEY="VALUE"`.

    Empty lines and comments are skipped. Nothing in a value is expanded. Raises InvalidArgument with a line's number,
    but without its text.
    """
    variables: dict[str, str] = {}
    for number, text in enumerate(decode_text(data, "the secret").split("\n"), 1):
        line = text.strip()
        if not line or line.startswith("#"):
            continue
        try:
            name, value = _variable(line)
            if variables.setdefault(name, value) != value:
                raise InvalidArgument("an earlier line gives this variable another value: remove one of them")
        except InvalidArgument as error:
            raise InvalidArgument(f"line {number} of the secret: {error.message}") from None
    if not variables.get(_REQUIRED):
        raise InvalidArgument(f"the secret has no password for the backups: add a line {_REQUIRED}=...")
    return variables


def _variable(line: str) -> tuple[str, str]:
    found = _LINE.fullmatch(line)
    if found is None:
        raise InvalidArgument(f"write it like KEY=VALUE, for example {_REQUIRED}=...")
    name, value = found.groups()
    if name in _REPLACED:
        raise InvalidArgument(f"remove {name}: {_REPLACED[name]}")
    if not name.startswith(_PREFIXES) and name.upper() not in _NETWORK:
        raise InvalidArgument(
            f"this is not a variable of restic: use names that begin with {', '.join(_PREFIXES)}, "
            f"or {', '.join(_NETWORK)}"
        )
    if not value.startswith(('"', "'")):
        return name, value
    if quoted := _QUOTED.fullmatch(value):
        return name, quoted[2]
    raise InvalidArgument("the value begins with a quote, but does not end with it: put the whole value in quotes")
