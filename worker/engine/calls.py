"""The calls that a worker makes to the Docker Engine for its containers, images, volumes and networks."""

import asyncio
import json
import re
import secrets
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, suppress
from http import HTTPStatus
from typing import Any
from urllib.parse import quote, urlencode

import aiohttp

from worker.engine.activation import EngineSocket
from worker.engine.client import DEFAULT_URL, EngineClient, Headers, json_lines
from worker.task_errors import TaskError, TemporaryError

_INFO_TIMEOUT = 5.0
_MOUNT_OPTIONS = re.compile(r"(failed to mount local volume: .*?), data: .*(: )", re.DOTALL)

Object = Mapping[str, Any]
Body = Object | bytes | None
Events = AsyncIterator[Object]


class EngineGone(TemporaryError):
    """The engine does not answer."""


class EngineError(TaskError):
    """The engine has refused a call. The message is the engine's."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@contextmanager
def ignoring(status: HTTPStatus) -> Iterator[None]:
    """Suppress an EngineError with this status."""
    try:
        yield
    except EngineError as error:
        if error.status != status:
            raise


class Engine:
    """Uses the engine's newest API version. Create it on the event loop. Calls may raise EngineGone or EngineError."""

    def __init__(self, url: str = DEFAULT_URL, timeout_factor: int = 1) -> None:
        self.url = url
        self._timeout_factor = timeout_factor
        self._client = EngineClient(url, before_connect=self._refuse_activation)
        self._socket = EngineSocket(url)
        self._has_answered = False
        self._version: str | None = None
        self._container_root: tuple[int, int] | None = None
        self._log_config: Object | None = None
        self._probing = asyncio.Lock()

    async def close(self) -> None:
        await self._client.close()

    async def info(self) -> Object:
        try:
            async with asyncio.timeout(self._timeout_factor * _INFO_TIMEOUT):
                return await self._object("/info")
        except TimeoutError as error:
            raise self._no_response(error) from error

    async def ping(self) -> None:
        """Wait for any response. Unlike `info`, this is quick even for an overloaded engine."""
        with suppress(EngineError):
            async with self._request("GET", "/_ping") as response:
                await response.read()

    async def container_root(self) -> tuple[int, int]:
        """Return the user id and group id on the host to which a container's root user is mapped."""
        if self._container_root is None:
            self._container_root = container_root(await self.info())
        return self._container_root

    async def default_log_config(self) -> Object:
        """Return the LogConfig of containers that set none. The engine shows its options only in a container."""
        async with self._probing:
            if self._log_config is None:
                probe, _ = await self.create(f"pyswarm-probe-{secrets.token_hex(4)}", {"Cmd": ["none"]})
                try:
                    self._log_config = (await self.inspect(probe))["HostConfig"]["LogConfig"]
                finally:
                    await self.remove(probe)
            return self._log_config

    async def api_version(self) -> tuple[int, int]:
        """Return (major, minor)."""
        major, minor = (await self._negotiated()).split(".")
        return int(major), int(minor)

    # Containers

    async def create(self, name: str, config: Object, platform: str = "") -> tuple[str, Sequence[str]]:
        """Return the container's id and the engine's warnings."""
        created = await self._call("POST", "/containers/create", {"name": name, **_platform(platform)}, config)
        return created["Id"], created.get("Warnings") or ()

    async def start(self, container_id: str) -> None:
        """Start the container, unless it is running."""
        await self._call("POST", f"/containers/{_quoted(container_id)}/start")

    async def stop(self, container_id: str) -> None:
        """Stop the container with its own stop signal and grace period. Return when the container has stopped."""
        await self._call("POST", f"/containers/{_quoted(container_id)}/stop")

    async def wait(self, container_id: str) -> None:
        """Return when the container does not run."""
        await self._call("POST", f"/containers/{_quoted(container_id)}/wait")

    async def remove(self, container_id: str, force: bool = True) -> None:
        """Remove the container and its unnamed volumes; with `force`, even if it runs."""
        await self._call("DELETE", f"/containers/{_quoted(container_id)}", {"force": force, "v": True})

    async def inspect(self, container: str) -> Object:
        """`container` is an id or a name."""
        return await self._object(f"/containers/{_quoted(container)}/json")

    async def list(self, labels: Mapping[str, str]) -> Sequence[Object]:
        """Return the containers with these labels, including stopped containers."""
        return await self._containers(label=_pairs(labels))

    async def containers_of_volume(self, name: str) -> Sequence[Object]:
        """Return the containers that mount the volume, including stopped containers."""
        return await self._containers(volume=[name])

    async def live_containers_with(self, sources: Sequence[str]) -> Sequence[Object]:
        """Return the running and paused containers that mount one of these volumes or paths, and maybe others."""
        return await self._containers(volume=sources, status=["running", "paused", "restarting"])

    async def containers_with_label(self, label: str) -> Sequence[Object]:
        """Return the containers that have the label, including stopped containers."""
        return await self._containers(label=[label])

    async def containers_of_image(self, image_id: str) -> Sequence[Object]:
        """Return the containers of the image and of its children, including stopped containers."""
        return await self._containers(ancestor=[image_id])

    async def paused_containers(self) -> Sequence[Object]:
        """Return all paused containers. Unlike `inspect`, this call cannot hang during a pause."""
        return await self._containers(status=["paused"])

    @asynccontextmanager
    async def logs(self, container_id: str, query: Object) -> AsyncIterator[AsyncIterator[bytes]]:
        async with self._stream("GET", f"/containers/{_quoted(container_id)}/logs", query) as response:
            yield response.content.iter_any()

    @asynccontextmanager
    async def archive(self, container_id: str, path: str) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yield a tar archive of the container's `path`."""
        async with self._stream("GET", f"/containers/{_quoted(container_id)}/archive", {"path": path}) as response:
            yield response.content.iter_any()

    async def create_exec(self, container: str, command: Sequence[str], **options: object) -> str:
        """Return the id of a new exec instance without terminal and input. `options` are added to its config."""
        config = {"Cmd": command, "AttachStdout": True, "AttachStderr": True, **options}
        return str((await self._call("POST", f"/containers/{_quoted(container)}/exec", body=config))["Id"])

    @asynccontextmanager
    async def start_exec(self, exec_id: str) -> AsyncIterator[AsyncIterator[bytes]]:
        """Start the command, and yield its output, which has the frames of a log."""
        async with self._stream("POST", f"/exec/{_quoted(exec_id)}/start", body={}) as response:
            yield response.content.iter_any()

    async def inspect_exec(self, exec_id: str) -> Object:
        return await self._object(f"/exec/{_quoted(exec_id)}/json")

    # Images

    async def inspect_image(self, image: str) -> Object:
        return await self._object(f"{_image_path(image)}/json")

    async def images(self, intermediate: bool = False) -> Sequence[Object]:
        return await self._call("GET", "/images/json", {"all": True} if intermediate else None) or ()

    async def tag_image(self, image: str, new_name: str) -> None:
        """`new_name` is NAME:TAG."""
        name, _, tag = new_name.rpartition(":")
        await self._call("POST", f"{_image_path(image)}/tag", {"repo": name, "tag": tag})

    async def remove_image(self, image: str, force: bool = False) -> None:
        """Remove the name, and the image with its last name. The engine refuses the latter if a container uses it."""
        await self._call("DELETE", _image_path(image), {"force": True} if force else None)

    async def load(self, archive: bytes) -> None:
        async with self._stream("POST", "/images/load", body=archive) as response:
            await _follow(response)

    async def build_cache(self) -> Sequence[Object]:
        """Return the records of BuildKit's cache. Engines before version 23 also measure all volumes for this."""
        usage = await self._call("GET", "/system/df", {"type": "build-cache", "verbose": True})
        summary = usage.get("BuildCacheUsage") or {}  # from API 1.52; it has the records only with `verbose`
        return summary.get("Items") or usage.get("BuildCache") or ()

    async def prune_build_cache(self, ids: Sequence[str] = ()) -> None:
        """Remove the records with these ids, by default all, unless other records or a build need them."""
        await self._call(
            "POST", "/build/prune", {"all": True, **({"filters": _filters(id=["|".join(ids)])} if ids else {})}
        )

    async def pull(
        self, image: str, registry_auth: str, platform: str = "", on_bytes: Callable[[int], None] | None = None
    ) -> str:
        """Return `image`. The default tag is `latest`. `registry_auth` is the header X-Registry-Auth, or empty."""
        query = {"fromImage": image, **_platform(platform)}
        if "@" not in image and ":" not in image.rpartition("/")[2]:
            query["tag"] = "latest"
        async with self._stream("POST", "/images/create", query, headers=_auth_header(registry_auth)) as response:
            await _follow(response, on_bytes)
        return image

    async def inspect_in_registry(self, image: str, registry_auth: str) -> Object:
        path = f"/distribution/{quote(image, safe='/:@')}/json"
        async with self._stream("GET", path, headers=_auth_header(registry_auth)) as response:
            found: Object = await response.json()
            return found

    @asynccontextmanager
    async def save(self, image: str) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yield the image's archive."""
        async with self._stream("GET", f"{_image_path(image)}/get") as response:
            yield response.content.iter_any()

    # Volumes

    async def volumes(self) -> Sequence[Object]:
        return (await self._object("/volumes"))["Volumes"] or ()

    async def volume(self, name: str) -> Object:
        return await self._object(f"/volumes/{_quoted(name)}")

    async def create_volume(self, name: str, labels: Mapping[str, str]) -> None:
        await self._call("POST", "/volumes/create", body={"Name": name, "Driver": "local", "Labels": dict(labels)})

    async def remove_volume(self, name: str) -> None:
        await self._call("DELETE", f"/volumes/{_quoted(name)}")

    # Networks

    async def networks(self, *labels: str) -> Sequence[Object]:
        """Return the networks that have the labels, with any value."""
        return await self._call("GET", "/networks", {"filters": _filters(label=labels)}) or ()

    async def network(self, name: str) -> Object:
        return await self._object(f"/networks/{_quoted(name)}")

    async def create_network(self, config: Object) -> None:
        await self._call("POST", "/networks/create", body=config)

    async def remove_network(self, name: str) -> None:
        await self._call("DELETE", f"/networks/{_quoted(name)}")

    async def connect(self, network: str, container_id: str, endpoint: Object) -> None:
        body = {"Container": container_id, "EndpointConfig": endpoint}
        await self._call("POST", f"/networks/{_quoted(network)}/connect", body=body)

    # Events

    def events(self, labels: Mapping[str, str], since: int) -> AbstractAsyncContextManager[Events]:
        """Yield the events of the containers with these labels. See `_events`."""
        actions = ["start", "kill", "die", "destroy", "health_status"]
        return self._events(_filters(type=["container"], event=actions, label=_pairs(labels)), since)

    def volume_events(self, since: int) -> AbstractAsyncContextManager[Events]:
        """Yield the creations and removals of volumes. See `_events`."""
        return self._events(_filters(type=["volume"], event=["create", "destroy"]), since)

    @asynccontextmanager
    async def _events(self, filters: str, since: int) -> AsyncIterator[Events]:
        """Yield the engine's events, but none before the time `since` (in seconds since the epoch).

        No event is missed once the context manager is entered. This call also resets what is cached about the
        engine, because it may have been upgraded or reconfigured since the last call.
        """
        self._version = self._container_root = self._log_config = None
        async with self._stream("GET", "/events", {"since": since, "filters": filters}) as response:
            self._has_answered = True
            yield json_lines(response.content.iter_any())

    # Requests

    async def _containers(self, **filters: Sequence[str]) -> Sequence[Object]:
        return await self._call("GET", "/containers/json", {"all": True, "filters": _filters(**filters)}) or ()

    async def _object(self, path: str) -> Object:
        found: Object = await self._call("GET", path)
        return found

    async def _call(self, method: str, path: str, query: Object | None = None, body: Object | None = None) -> Any:
        """Return the JSON value of the response, or None if it has no body."""
        async with self._stream(method, path, query, body) as response:
            return await response.json() if await response.read() else None

    @asynccontextmanager
    async def _stream(
        self, method: str, path: str, query: Object | None = None, body: Body = None, headers: Headers = ()
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Yield the response to a call in the engine's API version. Its body is not read yet."""
        path = f"/v{await self._negotiated()}{path}"
        if query:
            path += "?" + urlencode({key: int(item) if isinstance(item, bool) else item for key, item in query.items()})
        async with self._request(method, path, body, headers) as response:
            yield response

    async def _negotiated(self) -> str:
        if self._version is not None:
            return self._version
        try:
            async with self._request("GET", "/version") as response:
                version = self._version = str((await response.json())["ApiVersion"])
        except (ValueError, KeyError) as error:  # the URL is malformed, or the server is no engine
            raise self._no_response(error) from error
        return version

    @asynccontextmanager
    async def _request(
        self, method: str, path: str, body: Body = None, headers: Headers = ()
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Yield a successful response. Convert all failures, also those while the block reads the body."""
        if isinstance(body, Mapping):
            body, headers = json.dumps(body).encode(), [*headers, ("Content-Type", "application/json")]
        response = None
        try:
            async with await self._client.request(method, path, headers, body) as response:
                # The engine says "not modified" if a container is already started or stopped.
                if response.status >= HTTPStatus.MULTIPLE_CHOICES and response.status != HTTPStatus.NOT_MODIFIED:
                    raise EngineError(response.status, await _message(response))
                yield response
        except (aiohttp.ClientError, OSError) as error:  # TimeoutError is an OSError
            if response is None and isinstance(error, aiohttp.ClientConnectionError):
                raise EngineGone(f"cannot connect to the Docker Engine at {self.url}: is it running?") from error
            raise self._no_response(error) from error

    def _no_response(self, error: Exception) -> EngineGone:
        return EngineGone(f"the Docker Engine at {self.url} does not answer: {str(error) or type(error).__name__}")

    async def _refuse_activation(self) -> None:
        """Refuse a connection that would start a stopped engine again (see the module `activation`)."""
        if self._has_answered and not await self._socket.is_served():
            raise aiohttp.ClientConnectionError("the engine has been stopped")


def container_root(info: Object) -> tuple[int, int]:
    """Return the user id and group id that root in a container has on the host.

    Both are 0 unless the engine runs with `userns-remap`. With this option, the engine's data folder is named `UID.GID`
    after these ids.
    """
    folder = re.search(r"/(\d+)\.(\d+)$", info["DockerRootDir"])
    if "name=userns" not in (info.get("SecurityOptions") or ()) or folder is None:
        return 0, 0
    return int(folder[1]), int(folder[2])


async def _follow(response: aiohttp.ClientResponse, on_bytes: Callable[[int], None] | None = None) -> None:
    """Read a stream of progress messages to its end. Raises EngineError if it reports an error.

    `on_bytes` gets the number of bytes that have arrived so far.
    """
    layers: dict[str, int] = {}
    async for progress in json_lines(response.content.iter_any()):
        if "errorDetail" in progress or "error" in progress:
            message = (progress.get("errorDetail") or {}).get("message") or progress.get("error")
            raise EngineError(response.status, message or "the engine gives no reason")
        layer = progress.get("id", "")
        count = (progress.get("progressDetail") or {}).get("current", 0)
        if on_bytes is not None and count > layers.get(layer, 0):  # the extraction of a layer counts from 0 again
            layers[layer] = count
            on_bytes(sum(layers.values()))


def without_mount_options(error: str) -> str:
    """Remove a volume's option `o` from the engine's error about its mount, because it may contain a password."""
    return _MOUNT_OPTIONS.sub(r"\1\2", error)


async def _message(response: aiohttp.ClientResponse) -> str:
    """Return the engine's message in the response to a failed call."""
    text = (await response.read()).decode(errors="replace")
    try:
        return without_mount_options(str(json.loads(text)["message"]))
    except ValueError, LookupError, TypeError:
        return text or f"the Docker Engine responds with status {response.status}"


def _quoted(name: str) -> str:
    return quote(name, safe="")


def _image_path(image: str) -> str:
    return f"/images/{quote(image, safe='/:@')}"


def _auth_header(registry_auth: str) -> Headers:
    return [("X-Registry-Auth", registry_auth)] if registry_auth else []


def _platform(platform: str) -> dict[str, str]:
    return {"platform": platform} if platform else {}


def _filters(**filters: Sequence[str]) -> str:
    return json.dumps(filters)


def _pairs(labels: Mapping[str, str]) -> list[str]:
    return [f"{key}={value}" for key, value in labels.items()]
