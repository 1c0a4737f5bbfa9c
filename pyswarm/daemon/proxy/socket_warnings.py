"""Warns a client that creates a container without a service, and mounts the engine's socket or one of pyswarm's."""

import json

from aiohttp import web

from core.errors import InvalidArgument
from core.socket_mounts import container_warnings
from pyswarm.common.http import json_response, parse_json
from pyswarm.daemon.wire.fields import Fields

_CREATED = 201


def warnings_for(body: bytes) -> list[str]:
    """Return the warnings for a request to create a container; none if it is malformed, which the engine reports."""
    try:
        config = Fields(parse_json(body, "the request body"))
        if (host := config.child("HostConfig")) is None:
            return []
        sources = [bind.partition(":")[0] for bind in host.texts("Binds")]
        sources += [mount.text("Source") for mount in host.children("Mounts")]
        return container_warnings(config.labels("Labels"), sources)
    except InvalidArgument:
        return []


def with_warnings(response: web.Response, warnings: list[str]) -> web.Response:
    """Return the engine's response with `warnings` added, if it has created the container."""
    if not warnings or response.status != _CREATED:
        return response
    created = json.loads(response.text or "{}")
    return json_response({**created, "Warnings": [*(created.get("Warnings") or ()), *warnings]}, _CREATED)
