"""Gets xterm.js, which draws the dashboard's terminal. `pyswarm gateway enable` stores it in the cluster."""

import gzip
import hashlib
import json
import os
import tarfile
from http.client import HTTPException
from io import BytesIO
from urllib.request import urlopen

from core.errors import FailedPrecondition, InvalidArgument

PACKAGE = "@xterm/xterm@6.0.0"
_ARCHIVE = "@xterm/xterm/-/xterm-6.0.0.tgz"
_SHA256 = "908e66e04af6c8dc6b00dd3b54de088e2e81e5ed866284fd6c2fb3c2d1c7a3f6"
_FILES = {"script": "package/lib/xterm.mjs", "style": "package/css/xterm.css", "license": "package/LICENSE"}
_MAX_BYTES = 4 << 20
_SECONDS = 30
_ADVICE = f"pass the file from `npm pack {PACKAGE}` with --terminal, or use --no-terminal"


def packed(path: str | None) -> bytes:
    """Return the terminal's files as a JSON object, compressed with gzip.

    `path` is npm's archive; without it, download the archive. Raises FailedPrecondition if it cannot be read, and
    InvalidArgument if it has another digest.
    """
    registry = os.environ.get("npm_config_registry") or os.environ.get("NPM_CONFIG_REGISTRY")  # noqa: SIM112
    url = f"{(registry or 'https://registry.npmjs.org').rstrip('/')}/{_ARCHIVE}"
    source = path or "npm's registry"  # the registry's address may contain a password
    try:
        # The user chooses the registry, and the digest is checked.
        with open(path, "rb") if path else urlopen(url, timeout=_SECONDS) as file:  # noqa: S310
            data = file.read(_MAX_BYTES)
    except (OSError, HTTPException, ValueError) as error:
        reason = error if isinstance(error, OSError) else type(error).__name__
        raise FailedPrecondition(f"cannot read xterm.js from {source} ({reason}): {_ADVICE}") from None
    if hashlib.sha256(data).hexdigest() != _SHA256:
        raise InvalidArgument(f"the archive from {source} does not have the digest of {PACKAGE}: {_ADVICE}")
    with tarfile.open(fileobj=BytesIO(data)) as archive:
        found = {key: member.read().decode() for key, name in _FILES.items() if (member := archive.extractfile(name))}
    return gzip.compress(json.dumps(found).encode(), mtime=0)
