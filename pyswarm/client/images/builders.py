"""Builds an image for one platform, with this machine's engine or on a node, and sends its blobs."""

import base64
import json
import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple, Protocol

from core.docker.oci import Descriptor
from core.errors import FailedPrecondition, PyswarmError, Unavailable
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import reason_in
from pyswarm.client.images.inputs import Inputs, read_small_file
from pyswarm.client.images.local import send_local_image
from pyswarm.client.images.upload import Progress, send_missing, stored_sizes
from pyswarm.common import api
from pyswarm.common.builds.docker import Docker, Output
from pyswarm.common.builds.recipe import Recipe

BUILDS = "/pyswarm/builds"


class Built(NamedTuple):
    image_id: str
    """The id in the engine that has built the image."""
    manifests: list[Descriptor]
    """Empty if the blobs were not asked for. Otherwise they are on the daemon's node, or in the cluster."""


class Builder(Protocol):
    def place(self, platform: str) -> str:
        """Return where it builds for this platform, such as `on m1`."""

    @property
    def architecture(self) -> str: ...

    def build(self, inputs: Inputs, recipe: Recipe, known: Collection[str] | None, output: Output) -> Built:
        """Build the image. Send its blobs, unless its id is in `known` or `known` is None."""


class ClientBuilder:
    def __init__(self, client: Client, start_progress: Callable[[], Progress], warn: Callable[[str], None]) -> None:
        self._client = client
        self._start_progress = start_progress
        self._warn = warn
        self._docker = Docker(os.environ)

    def place(self, platform: str) -> str:
        return "with this machine's Docker Engine"

    @property
    def architecture(self) -> str:
        """Raises FailedPrecondition if there is no engine."""
        return self._docker.architecture

    def build(self, inputs: Inputs, recipe: Recipe, known: Collection[str] | None, output: Output) -> Built:
        begin = time.monotonic()
        try:
            image_id = self._docker.build(recipe, inputs.sources, inputs.tags, output)
        finally:
            if not self._client.is_remote:  # this machine's engine is then that of a node
                self._record(time.monotonic() - begin)
        if known is None or image_id in known:
            return Built(image_id, [])
        progress, sizes = self._start_progress(), stored_sizes(self._client)
        return Built(image_id, send_local_image(self._client, self._docker, image_id, progress, sizes))

    def _record(self, seconds: float) -> None:
        """Let the node delete this build's cache when space gets short."""
        try:
            self._client.post(f"{BUILDS}/local", {"Seconds": seconds})
        except PyswarmError as error:
            self._warn(
                f"WARNING: the node has not recorded this build: {reason_in(error)}. It will not delete the build's "
                "cache when space gets short; `docker builder prune` does."
            )


class NodeBuilder:
    """Builds on the node that the daemon chooses for `stack`."""

    def __init__(self, client: Client, start_progress: Callable[[], Progress], stack: str) -> None:
        self._client = client
        self._start_progress = start_progress
        self._stack = stack
        self._nodes: dict[str, api.Builder] = {}

    def place(self, platform: str) -> str:
        return f"on {self._node_for(platform)['Name']}"

    @property
    def architecture(self) -> str:
        return self._node_for("")["Architecture"]

    @property
    def has_engine(self) -> bool:
        return self._node_for("")["HasEngine"]

    def _node_for(self, platform: str) -> api.Builder:
        if platform not in self._nodes:
            query = {"stack": self._stack, "platform": platform}
            self._nodes[platform] = self._client.get(ApiPath[api.Builder](f"{BUILDS}/node"), query)
        return self._nodes[platform]

    def build(self, inputs: Inputs, recipe: Recipe, known: Collection[str] | None, output: Output) -> Built:
        for name, context in inputs.contexts.items():
            label = f"context {name}".strip()
            send_missing(self._client, f"{BUILDS}/pieces", context.sizes(), context.read, label, self._start_progress())
        body = {
            "Dockerfile": recipe.dockerfile,
            "DockerfileName": recipe.dockerfile_name,
            "Ignored": recipe.ignored,
            "URLs": recipe.urls,
            "Args": recipe.args,
            "Platform": recipe.platform,
            "Flags": recipe.flags,
            "Folders": [{"Name": name, **context.description()} for name, context in inputs.contexts.items()],
            "Secrets": {name: _encoded(secret) for name, secret in inputs.sources.secrets.items()},
            "Tags": inputs.tags,
            "Known": None if known is None else list(known),
        }
        messages: Iterator[api.BuildMessage] = map(json.loads, _lines(self._client.stream(BUILDS, body=body)))
        for message in messages:
            if "Error" in message:
                raise FailedPrecondition(message["Error"])
            if "ID" in message:
                return Built(message["ID"], message["Manifests"])
            output(message["Output"])
        raise Unavailable("the daemon has ended the build, perhaps for a restart: try again")


def _encoded(secret: Path | str) -> str:
    return base64.b64encode(os.fsencode(secret) if isinstance(secret, str) else read_small_file(secret)).decode()


def _lines(chunks: Iterable[bytes]) -> Iterator[bytes]:
    rest = b""
    for chunk in chunks:
        *lines, rest = (rest + chunk).split(b"\n")
        yield from lines
