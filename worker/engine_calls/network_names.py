"""Puts the cluster's network names and ids into the engine's responses about containers.

For each network of the cluster, the engine has a network with another name and id.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import parse_qs, urlencode

from worker.network.engine import engine_name
from worker.network.state import KnownNetwork


class NetworkNames:
    """The cluster's networks on this node, and their names in the engine."""

    def __init__(self, networks: Iterable[KnownNetwork]) -> None:
        self._by_engine_name = {engine_name(network): network for network in networks}

    def show_in(self, body: bytes) -> bytes:
        """Return the engine's description of a container, or of several, with the cluster's network names and ids."""
        if not any(name.encode() in body for name in self._by_engine_name):
            return body
        shown = json.loads(body)
        for container in shown if isinstance(shown, list) else [shown]:
            self._show(container)
        return json.dumps(shown).encode() + b"\n"

    def in_filters(self, path: str) -> str:
        """Translate the filter `network` in a request's `path` to the engine's network names."""
        place, _, query = path.partition("?")
        parameters = parse_qs(query, keep_blank_values=True)
        try:
            filters = json.loads(parameters.get("filters", ["{}"])[0])
            wanted = list(filters["network"])
        except ValueError, RecursionError, KeyError, TypeError:
            return path  # there is no such filter, or it is malformed and the engine will report that
        names = {ref: name for name, known in self._by_engine_name.items() for ref in (known.id, known.settings.name)}
        if not names.keys() & set(wanted):
            return path
        filters["network"] = [names.get(ref, ref) for ref in wanted]
        parameters["filters"] = [json.dumps(filters)]
        return f"{place}?{urlencode(parameters, doseq=True)}"

    def _show(self, container: dict[str, Any]) -> None:
        host, settings = container.get("HostConfig") or {}, container.get("NetworkSettings") or {}
        mode = self._by_engine_name.get(host.get("NetworkMode", ""))
        if mode is not None:
            host["NetworkMode"] = mode.settings.name
        if settings.get("Networks"):
            settings["Networks"] = dict(self._endpoint(*item) for item in settings["Networks"].items())

    def _endpoint(self, name: str, endpoint: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
        network = self._by_engine_name.get(name)
        return (name, endpoint) if network is None else (network.settings.name, {**endpoint, "NetworkID": network.id})
