"""Keeps track of the containers that joined a network of the cluster after their creation, and redirects their DNS."""

import asyncio
import json
from collections.abc import Iterable, Mapping, Set
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple

from core.errors import FailedPrecondition
from core.logs import logger
from ingress.dns.resolvers import HostServers
from worker.network.dns.redirect import redirect_dns

_ENGINE_SETTINGS = Path("/etc/docker/daemon.json")
_STUB = (
    "the Docker Engine sends its queries to the stub resolver of this host: create the container with --dns, or set "
    f'"dns" in {_ENGINE_SETTINGS}'
)

log = logger("node.attachments")


class _Redirect(NamedTuple):
    pid: int
    nameserver: str
    warning: str


class Redirects:
    def __init__(self) -> None:
        self._current: dict[str, _Redirect] = {}
        """The keys are container ids."""

    @property
    def containers(self) -> Set[str]:
        return self._current.keys()

    @property
    def warnings(self) -> tuple[str, ...]:
        return tuple(redirect.warning for redirect in self._current.values() if redirect.warning)

    async def update(self, container: Mapping[str, Any], networks: Iterable[str]) -> None:
        """Begin, change or end the redirection for a container, as the engine describes it.

        `networks` are the engine's names of its networks of the cluster. A removed container has only an id.
        """
        pid = container.get("State", {}).get("Pid", 0)
        wanted = _nameserver(container, networks) if pid else ""
        current = self._current.get(container["Id"])
        problem = ""
        if wanted != (current.nameserver if current is not None and current.pid == pid else ""):
            try:
                await asyncio.to_thread(redirect_dns, pid, wanted)
                problem = _STUB if wanted and _uses_stub(container["HostConfig"]) else ""
            except FailedPrecondition as error:
                problem = error.message
            name = container["Name"].removeprefix("/")
            if problem:
                log.warning("a container cannot resolve names", container=name, reason=problem)
            warning = problem and f"container {name} cannot resolve the names of the cluster's networks: {problem}"
            self._current[container["Id"]] = _Redirect(pid, wanted, warning)
        if not wanted:
            self._current.pop(container["Id"], None)


def _nameserver(container: Mapping[str, Any], networks: Iterable[str]) -> str:
    """Return the DNS server of the networks; an empty string if there is none, or if the container already uses it."""
    endpoints = container["NetworkSettings"]["Networks"]
    gateways = [endpoints[name]["Gateway"] for name in networks if name in endpoints]
    return gateways[0] if gateways and set(gateways).isdisjoint(container["HostConfig"].get("Dns") or ()) else ""


def _uses_stub(host_config: Mapping[str, Any]) -> bool:
    """Return whether the engine sends the container's queries from the host's namespace, past the redirection."""
    if host_config.get("Dns") or host_config.get("NetworkMode") in ("default", "bridge"):
        return False
    return ip_address(HostServers().addresses()[0]).is_loopback and not _engine_has_servers()


def _engine_has_servers() -> bool:
    try:
        return bool(json.loads(_ENGINE_SETTINGS.read_text()).get("dns"))
    except OSError, ValueError:
        return False
