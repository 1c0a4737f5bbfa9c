"""Gives a secret a private mode if its program refuses to start with the default one. This module does no I/O."""

import posixpath
from collections.abc import Iterable, Sequence

from core.known_software import Software, software_of
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.section import Section
from pyswarm.common import api

_FOLDER = "/run/secrets"
_PRIVATE = 0o400


def make_secrets_private(services: Sequence[api.ServiceSpec], stack: Stack) -> None:
    """Change the specs, which have the order of the stack's services. A stated `mode` or `uid` stays."""
    for spec, table in zip(services, stack.services.values(), strict=True):
        container = spec["TaskTemplate"]["ContainerSpec"]
        known = software_of(container["Image"])
        if known is not None and known.private_files and not container.get("Command"):
            _make_private(container, Section(table, "").sections("secrets"), known)


def _make_private(container: api.ContainerSpec, secrets: Iterable[Section], known: Software) -> None:
    variables = (text.partition("=") for text in container.get("Env") or ())
    paths = {value for name, _, value in variables if name in known.private_files}
    files = {item["File"]["Name"]: item["File"] for item in container.get("Secrets") or ()}
    user = container.get("User", "").partition(":")[0]
    user_id = user if user.isdecimal() else str(known.user_id)
    for stated in secrets:
        target = stated.text("target") or stated.text("source")
        if posixpath.join(_FOLDER, target) in paths and "mode" not in stated:
            files[target]["Mode"] = _PRIVATE
            files[target]["UID"] = stated.text("uid") or user_id
