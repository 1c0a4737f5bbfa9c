"""A client for the Docker Engine's API, based on aiodocker.

aiodocker's readers of events and logs do not detect a broken connection, so this module reads these streams itself.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any
from urllib.parse import quote

import aiohttp
from aiodocker import Docker, DockerError

from worker.engine.activation import EngineSocket
from worker.executor import TaskError, TemporaryError
from worker.executor.docker.describe import container_root

DEFAULT_URL = "unix:///var/run/docker.sock"
_UNIX = "unix://"
_NO_CONNECTION = 900
"""aiodocker's status for an engine that cannot be reached."""
_INFO_TIMEOUT = 5.0
_NEGOTIATE = "auto"
"""Makes aiodocker use the engine's API version."""

Events = AsyncIterator[Mapping[str, Any]]


class EngineGone(TemporaryError):
    """The engine does not answer."""


class EngineError(TaskError):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Engine:
    """Must be created on the event loop. Every call may raise EngineGone or EngineError."""

    def __init__(self, url: str = DEFAULT_URL) -> None:
        self.url = url
        # There is no limit for connections, because each call of `stop` or `logs` can occupy one for a long time.
        self._connector: aiohttp.BaseConnector
        self._socket: EngineSocket | None = None
        if url.startswith(_UNIX):
            self._socket = EngineSocket(url.removeprefix(_UNIX))
            self._connector = aiohttp.UnixConnector(url.removeprefix(_UNIX), limit=0)
            url = _UNIX + "localhost"
        else:
            self._connector = aiohttp.TCPConnector(limit=0)
        self._has_answered = False
        self._container_root: tuple[int, int] | None = None
        watch = aiohttp.TraceConfig()
        watch.on_connection_create_start.append(self._before_connection)
        self._session = aiohttp.ClientSession(connector=self._connector, trace_configs=[watch])
        self._docker = Docker(url, connector=self._connector, session=self._session)

    async def close(self) -> None:
        await self._docker.close()
        await self._session.close()
        await self._connector.close()

    async def info(self) -> Mapping[str, Any]:
        async with self._translated_errors(), asyncio.timeout(_INFO_TIMEOUT):
            info: Mapping[str, Any] = await self._docker.system.info()
            return info

    async def container_root(self) -> tuple[int, int]:
        """Return the user id and group id on the host to which a container's root user is mapped."""
        if self._container_root is None:
            self._container_root = container_root(await self.info())
        return self._container_root

    async def api_version(self) -> tuple[int, int]:
        """Return (major, minor)."""
        async with self._translated_errors():
            await self._docker._check_version()
            major, minor = self._docker.api_version.removeprefix("v").split(".")
            return int(major), int(minor)

    async def create(self, name: str, config: Mapping[str, Any]) -> tuple[str, Sequence[str]]:
        """Return the container's id and the engine's warnings."""
        async with self._translated_errors():
            created = await self._docker._query_json(
                "containers/create", method="POST", params={"name": name}, data=json.dumps(config)
            )
            return created["Id"], created.get("Warnings") or ()

    async def connect(self, network: str, container_id: str, endpoint: Mapping[str, Any]) -> None:
        async with self._translated_errors():
            body = {"Container": container_id, "EndpointConfig": endpoint}
            await self._docker._query_json(f"networks/{network}/connect", method="POST", data=json.dumps(body))

    async def start(self, container_id: str) -> None:
        """Start the container, unless it is running."""
        async with self._translated_errors():
            await self._docker.containers.container(container_id).start()

    async def stop(self, container_id: str) -> None:
        """Stop the container with its own stop signal and grace period. Return when the container has stopped."""
        async with self._translated_errors():
            await self._docker.containers.container(container_id).stop()

    async def remove(self, container_id: str, force: bool = True) -> None:
        """Remove the container and its unnamed volumes; with `force`, even if it runs."""
        async with self._translated_errors():
            await self._docker.containers.container(container_id).delete(force=force, v=True)

    async def inspect(self, container: str) -> Mapping[str, Any]:
        """`container` is an id or a name."""
        async with self._translated_errors():
            return await self._docker.containers.container(container).show()

    async def list(self, labels: Mapping[str, str]) -> Sequence[Mapping[str, Any]]:
        """Return the containers with these labels, including stopped containers."""
        return await self._containers(_filters(label=_pairs(labels)))

    async def containers_of_volume(self, name: str) -> Sequence[Mapping[str, Any]]:
        """Return the containers that mount the volume, including stopped containers."""
        return await self._containers(_filters(volume=[name]))

    async def volumes(self) -> Sequence[Mapping[str, Any]]:
        async with self._translated_errors():
            return (await self._docker._query_json("volumes"))["Volumes"] or ()

    async def volume(self, name: str) -> Mapping[str, Any]:
        async with self._translated_errors():
            found: Mapping[str, Any] = await self._docker._query_json(f"volumes/{quote(name, safe='')}")
            return found

    async def create_volume(self, name: str, labels: Mapping[str, str]) -> None:
        async with self._translated_errors():
            body = {"Name": name, "Driver": "local", "Labels": dict(labels)}
            await self._docker._query_json("volumes/create", method="POST", data=json.dumps(body))

    async def remove_volume(self, name: str) -> None:
        async with self._translated_errors(), self._docker._query(f"volumes/{quote(name, safe='')}", "DELETE"):
            pass

    async def inspect_image(self, image: str) -> Mapping[str, Any]:
        async with self._translated_errors():
            return await self._docker.images.inspect(image)

    async def pull(self, image: str, registry_auth: str) -> None:
        """The default tag is `latest`. `registry_auth` is the value of the header X-Registry-Auth, or empty."""
        params = {"fromImage": image}
        if "@" not in image and ":" not in image.rpartition("/")[2]:
            params["tag"] = "latest"
        headers = {"X-Registry-Auth": registry_auth} if registry_auth else {}
        async with (
            self._translated_errors(),
            self._docker._query("images/create", "POST", params=params, headers=headers, timeout=None) as response,
        ):
            try:
                async for progress in _json_lines(response):
                    if "error" in progress:
                        raise EngineError(response.status, progress["error"])
            finally:
                response.close()

    def events(self, labels: Mapping[str, str], since: int) -> AbstractAsyncContextManager[Events]:
        """Yield the events of the containers with these labels. See `_events`."""
        actions = ["start", "die", "destroy", "health_status"]
        return self._events(_filters(type=["container"], event=actions, label=_pairs(labels)), since)

    def volume_events(self, since: int) -> AbstractAsyncContextManager[Events]:
        """Yield the creations and removals of volumes. See `_events`."""
        return self._events(_filters(type=["volume"], event=["create", "destroy"]), since)

    @asynccontextmanager
    async def _events(self, filters: str, since: int) -> AsyncIterator[Events]:
        """Yield the engine's events, but none before the time `since` (in seconds since the epoch).

        No event is missed once the context manager is entered. This call also resets the cached API version and
        `container_root`, because the engine may have been upgraded since the last call.
        """
        self._docker.api_version = _NEGOTIATE
        self._container_root = None
        async with (
            self._translated_errors(),
            self._docker._query("events", params={"since": since, "filters": filters}) as response,
        ):
            self._has_answered = True
            try:
                yield _json_lines(response)
            finally:
                response.close()

    @asynccontextmanager
    async def logs(self, container_id: str, params: Mapping[str, Any]) -> AsyncIterator[AsyncIterator[bytes]]:
        async with (
            self._translated_errors(),
            self._docker._query(f"containers/{container_id}/logs", params=params) as response,
        ):
            try:
                yield response.content.iter_any()
            finally:
                response.close()

    async def _containers(self, filters: str) -> Sequence[Mapping[str, Any]]:
        async with self._translated_errors():
            params = {"all": "true", "filters": filters}
            found: Sequence[Mapping[str, Any]] = await self._docker._query_json("containers/json", params=params)
            return found

    async def _before_connection(self, *_: object) -> None:
        """Refuse the connection if it would start a stopped engine again (see the module `activation`)."""
        if self._has_answered and self._socket is not None and not await self._socket.is_served():
            raise aiohttp.ClientConnectionError("the engine has been stopped")

    @asynccontextmanager
    async def _translated_errors(self) -> AsyncIterator[None]:
        try:
            yield
        except DockerError as error:
            if error.status == _NO_CONNECTION:
                raise EngineGone(f"cannot connect to the Docker Engine at {self.url}: is it running?") from error
            raise EngineError(error.status, error.message) from error
        except (aiohttp.ClientError, OSError) as error:  # TimeoutError is an OSError
            reason = str(error) or type(error).__name__
            raise EngineGone(f"the Docker Engine at {self.url} does not answer: {reason}") from error


async def _json_lines(response: aiohttp.ClientResponse) -> AsyncIterator[Mapping[str, Any]]:
    rest = b""
    async for chunk in response.content.iter_any():
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            if line.strip():
                yield json.loads(line)


def _filters(**filters: Sequence[str]) -> str:
    return json.dumps(filters)


def _pairs(labels: Mapping[str, str]) -> list[str]:
    return [f"{key}={value}" for key, value in labels.items()]
