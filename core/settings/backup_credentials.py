"""Reads the secret of a backup target, which has restic's environment variables."""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache

from core.errors import InvalidArgument
from core.text import decode_text

PASSWORD = "RESTIC_PASSWORD"  # noqa: S105
SSH_KEY = "SSH_KEY"
SSH_KNOWN_HOSTS = "SSH_KNOWN_HOSTS"
SSH_FILES = (SSH_KEY, SSH_KNOWN_HOSTS)
"""These variables are for ssh, and have the content of a file in Base64."""
_KEY_BLOCK = re.compile(r"-----BEGIN ([A-Z]+ |)PRIVATE KEY-----\n(.+)\n-----END \1PRIVATE KEY-----\n", re.DOTALL)
_WITHOUT_CIPHER = b64encode(b"openssh-key-v1\0\0\0\0\4none\0").decode()
_COMMENT = re.compile(r"\s#")
_LINE = re.compile(r"(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)\s*=\s*(.*)")
_QUOTED = re.compile(r"""(["'])(.*?)\1(?:\s+#.*)?""")
_PREFIXES = ("RESTIC_", "AWS_", "AZURE_", "B2_", "GOOGLE_", "OS_", "ST_", "RCLONE_")
_NETWORK = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE")
"""Other variables, such as PATH and LD_PRELOAD, would decide which code runs as root on the node."""
_REPLACED = {
    "RESTIC_REPOSITORY": "the backup target has the URL",
    "RESTIC_REPOSITORY_FILE": "the backup target has the URL",
    "RESTIC_PASSWORD_FILE": f"use {PASSWORD}",
    "RESTIC_PASSWORD_COMMAND": f"use {PASSWORD}",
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
            if name in SSH_FILES:
                _ssh_file(name, value)
            if variables.setdefault(name, value) != value:
                raise InvalidArgument("an earlier line gives this variable another value: remove one of them")
        except InvalidArgument as error:
            raise InvalidArgument(f"line {number} of the secret: {error.message}") from None
    if not variables.get(PASSWORD):
        raise InvalidArgument(f"the secret has no password for the backups: add a line {PASSWORD}=...")
    return variables


def for_repository(data: bytes, name: str) -> bytes:
    """Return the secret with a derived password, which is meant for only the named repository. Raises like `parse`."""
    password = hmac.digest(_stretched(parse(data)[PASSWORD]), name.encode(), "sha256").hex()
    lines = (_LINE.fullmatch(text.strip()) for text in decode_text(data, "the secret").split("\n"))
    others = [line[0] for line in lines if line and line[1] != PASSWORD]
    return "\n".join([f"{PASSWORD}={password}", *others]).encode()


@lru_cache(maxsize=32)
def _stretched(password: str) -> bytes:
    """Return a key for the password. As in restic, scrypt makes it slow to guess the password from the result."""
    return hashlib.scrypt(password.encode(), salt=b"pyswarm repositories", n=1 << 15, r=8, p=1, maxmem=64 << 20)


def lines_with_false_comments(data: bytes) -> list[int]:
    """Return the numbers of the lines whose value includes a text that a shell would take for a comment."""
    numbers = []
    for number, text in enumerate(decode_text(data, "the secret").split("\n"), 1):
        found = _LINE.fullmatch(text.strip())
        if found and not _QUOTED.fullmatch(found[2]) and _COMMENT.search(text):
            numbers.append(number)
    return numbers


def is_sftp(url: str) -> bool:
    return url.startswith("sftp:")


def ssh_files(variables: Mapping[str, str]) -> dict[str, bytes]:
    """Return the contents of the files for ssh, by variable. Raises InvalidArgument."""
    return {name: _ssh_file(name, variables[name]) for name in SSH_FILES if name in variables}


def _ssh_file(name: str, value: str) -> bytes:
    try:
        content = b64decode(value, validate=True)
    except ValueError:
        content = b""
    content = _as_ssh_reads(content)
    if not content:
        raise InvalidArgument(f"{name} takes a file's content in Base64: use the output of `base64 -w0 FILE`")
    if name == SSH_KEY and b"PRIVATE KEY" not in content:
        raise InvalidArgument(f"{name} is not a private key: use the key's file without the ending .pub")
    return content


def _as_ssh_reads(content: bytes) -> bytes:
    """Return the file without what editors add and ssh rejects, and with a final line feed."""
    with suppress(InvalidArgument):  # a comment may have any encoding
        content = decode_text(content, "the file").encode()
    return b"".join(line.strip() + b"\n" for line in content.splitlines() if line.strip())


def check_ssh_key(key: bytes) -> None:
    """Raise InvalidArgument if ssh cannot load a key from `ssh_files` by itself."""
    text = key.decode(errors="replace")
    block = _KEY_BLOCK.match(text)
    if block is None:
        raise InvalidArgument(f"{SSH_KEY} is damaged: it must go from a line -----BEGIN to a line -----END")
    if "ENCRYPTED" in text or (block[1] == "OPENSSH " and not block[2].startswith(_WITHOUT_CIPHER)):
        raise InvalidArgument(f"{SSH_KEY} has a passphrase: remove it from a copy with `ssh-keygen -p -N '' -f FILE`")


def _variable(line: str) -> tuple[str, str]:
    found = _LINE.fullmatch(line)
    if found is None:
        raise InvalidArgument(f"write it like KEY=VALUE, for example {PASSWORD}=...")
    name, value = found.groups()
    if name in _REPLACED:
        raise InvalidArgument(f"remove {name}: {_REPLACED[name]}")
    if not name.startswith(_PREFIXES) and name.upper() not in _NETWORK and name not in SSH_FILES:
        raise InvalidArgument(
            f"this is not a variable of restic: use names that begin with {', '.join(_PREFIXES)}, "
            f"or {', '.join(_NETWORK + SSH_FILES)}"
        )
    if not value.startswith(('"', "'")):
        return name, value
    if quoted := _QUOTED.fullmatch(value):
        return name, quoted[2]
    raise InvalidArgument("the value begins with a quote, but does not end with it: put the whole value in quotes")
