"""X-Registry-Auth: the credentials with which nodes pull a service's image. API responses must not contain them."""

import base64
import json
from dataclasses import replace

from aiohttp import web

from core.errors import FailedPrecondition, InvalidArgument
from core.images import registry_of
from core.model import Service, ServiceSpec

_HEADER = "X-Registry-Auth"


def with_credentials(spec: ServiceSpec, request: web.Request, current: Service | None = None) -> ServiceSpec:
    """Return `spec` with the credentials in `request`.

    If `request` has no credentials, use the stored credentials of `current`, the service to update. But if the image's
    registry has changed, use no credentials, because the new registry must not receive the stored credentials.

    Raises InvalidArgument for a malformed request, and FailedPrecondition if the request selects a previous spec that
    does not exist.
    """
    source = request.query.get("registryAuthFrom", "")
    if source not in ("", "spec", "previous-spec"):
        raise InvalidArgument(f"invalid registryAuthFrom {source!r}: use spec or previous-spec")
    credentials = _checked(request.headers.get(_HEADER, ""))
    if not credentials and current is not None:
        former = current.previous_spec if source == "previous-spec" else current.spec
        if former is None:
            raise FailedPrecondition("service does not have a previous spec")
        if registry_of(former.task.container.image) == registry_of(spec.task.container.image):
            credentials = former.task.container.registry_auth
    if credentials == spec.task.container.registry_auth:
        return spec
    container = replace(spec.task.container, registry_auth=credentials)
    return replace(spec, task=replace(spec.task, container=container))


def _checked(header: str) -> str:
    """Return the header if it is valid. The error must not contain the header's content."""
    try:
        credentials = json.loads(base64.b64decode(header, altchars=b"-_", validate=True)) if header else {}
    except (ValueError, RecursionError):
        credentials = None
    if not isinstance(credentials, dict):
        raise InvalidArgument(f"{_HEADER} is not base64 of a JSON object")
    return header
