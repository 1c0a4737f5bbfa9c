"""The flag `--with-registry-auth`: send the credentials that `docker login` saved on this machine."""

import base64
import json
import os
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from core.docker.image_cache import ON
from core.docker.images import DOCKER_HUB, registry_of
from core.errors import FailedPrecondition
from pyswarm.client.connection import Client

_HUB = "https://index.docker.io/v1/"
_TOKEN_USER = "<token>"  # noqa: S105 - the user name that credential helpers return with an identity token
_NO_LOGIN = "credentials not found in native keychain"
"""The response that the protocol of credential helpers prescribes for a registry without a login."""
_AZURE_USER = "00000000-0000-0000-0000-000000000000"
_TEMPORARY_USERS = ("AWS", "oauth2accesstoken", "_dcgcloud_token", "gitlab-ci-token", _AZURE_USER)
"""The user names of short-lived tokens: ECR's, Google's, those of GitLab's jobs, and that of `az acr login`."""
_GITHUB_JOB = "ghs_"
"""The start of the token of a job in GitHub Actions."""
_VARIABLE = "DOCKER_AUTH_CONFIG"
_MALFORMED = (ValueError, KeyError, TypeError, AttributeError)

Warn = Callable[[str], None]


def headers_to_store(client: Client, image: str, warn: Warn) -> Mapping[str, str]:
    """Return `auth_headers` for a service. Warn if a helper fails, or if nodes will need a token after its expiry."""
    registry = _server(image)
    credentials = _credentials(registry, warn)
    expires = credentials.get("username") in _TEMPORARY_USERS or credentials.get("password", "").startswith(_GITHUB_JOB)
    if expires and client.get("/swarm")["Spec"].get("ImageCache") != ON:
        warn(
            f"WARNING: the login for {registry} is a token that expires. After that, tasks cannot start on a node that "
            "lacks the image. Run `pyswarm update --image-cache on` now, or log in with credentials that last."
        )
    return _header(credentials)


def auth_headers(image: str) -> Mapping[str, str]:
    """Return the header X-Registry-Auth with the credentials for the registry of `image`.

    Without saved credentials, the header is an encoded `{}`. Raises FailedPrecondition if Docker's configuration cannot
    be read.
    """
    return _header(_credentials(_server(image), lambda warning: None))


def _header(credentials: Mapping[str, str]) -> Mapping[str, str]:
    encoded = base64.urlsafe_b64encode(json.dumps(credentials, separators=(",", ":")).encode())
    return {"X-Registry-Auth": encoded.decode()}


def _server(image: str) -> str:
    """Return the key under which Docker's configuration stores the credentials for the image's registry."""
    registry = registry_of(image)
    return _HUB if registry == DOCKER_HUB else registry


def _credentials(registry: str, warn: Warn) -> Mapping[str, str]:
    return _from_variable(registry, warn) or _from_file(registry, warn)


def _from_variable(registry: str, warn: Warn) -> Mapping[str, str]:
    """Return the login in the variable that GitLab's jobs often have. Like Docker, only warn if it is malformed."""
    try:
        config = json.loads(os.environ.get(_VARIABLE) or "{}")
        return _from_entry(_entry(config.get("auths") or {}, registry), registry)
    except _MALFORMED:
        warn(f'WARNING: {_VARIABLE} is not used: write it like {{"auths": {{"{registry}": {{"auth": "BASE64"}}}}}}')
        return {}


def _from_file(registry: str, warn: Warn) -> Mapping[str, str]:
    path = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker") / "config.json"
    try:
        config: dict[str, Any] = json.loads(path.read_bytes().strip() or "{}")
    except FileNotFoundError:
        return {}
    except OSError, ValueError:
        raise FailedPrecondition(f"{path} cannot be read: correct it, or log in again with docker login") from None
    try:
        return _saved_credentials(config, registry, warn)
    except _MALFORMED:
        raise FailedPrecondition(
            f"the credentials for {registry} in {path} are not readable: log in again with docker login"
        ) from None


def _saved_credentials(config: Mapping[str, Any], registry: str, warn: Warn) -> Mapping[str, str]:
    # An empty entry selects the file, although other registries use the store.
    if helper := (config.get("credHelpers") or {}).get(registry, config.get("credsStore")):
        return _from_helper(helper, registry, warn)
    return _from_entry(_entry(config.get("auths") or {}, registry), registry)


def _entry(entries: Mapping[str, Any], registry: str) -> Any:
    """Return the entry for `registry`. Its key may be a URL, such as `https://registry.example.com/v1/`."""
    if registry in entries:
        return entries[registry]
    return next((entry for key, entry in entries.items() if _host(key) == registry), None)


def _host(key: str) -> str:
    return key.partition("://")[2].partition("/")[0] if "://" in key else key.partition("/")[0]


def _from_entry(entry: Any, registry: str) -> Mapping[str, str]:
    if not isinstance(entry, dict):
        return {}
    found = {"serveraddress": registry}
    if entry.get("auth"):
        username, _, password = base64.b64decode(entry["auth"]).decode().rstrip("\0").partition(":")
        found |= {"username": username, "password": password}
    elif entry.get("username"):
        found |= {"username": str(entry["username"]), "password": str(entry.get("password", ""))}
    if entry.get("identitytoken"):
        found["identitytoken"] = entry["identitytoken"]
    return found


def _from_helper(helper: str, registry: str, warn: Warn) -> Mapping[str, str]:
    """Return the credentials that docker-credential-HELPER prints, or none if this program fails."""
    try:
        done = subprocess.run([f"docker-credential-{helper}", "get"], input=registry.encode(), capture_output=True)
    except OSError as error:
        raise FailedPrecondition(
            f"the credential helper docker-credential-{helper} cannot be run ({error.strerror or error}): install this "
            "program, or remove the helper from Docker's config.json"
        ) from None
    if done.returncode:
        # Helpers print their errors on stdout, which could also hold a part of the credentials' JSON.
        reason = (done.stdout.partition(b"{")[0].strip() or done.stderr.strip()).decode(errors="replace")
        if reason != _NO_LOGIN:
            reason = reason or f"exit code {done.returncode}"
            warn(f"WARNING: no credentials for {registry} are sent, because docker-credential-{helper} fails: {reason}")
        return {}
    found = json.loads(done.stdout)
    if found["Username"] == _TOKEN_USER:
        return {"serveraddress": registry, "identitytoken": found["Secret"]}
    return {"serveraddress": registry, "username": found["Username"], "password": found["Secret"]}
