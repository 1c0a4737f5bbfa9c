"""Chooses where images are built, builds them for their platforms, and finds stored builds of the same inputs."""

import re
import shutil
from collections import Counter, deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from functools import cached_property
from typing import Protocol

from core.docker.images import BUILD_INPUTS
from core.docker.oci import Descriptor, architecture_name
from core.errors import FailedPrecondition, PyswarmError
from pyswarm.client.connection import Client
from pyswarm.client.images.builders import Builder, Built, ClientBuilder, NodeBuilder
from pyswarm.client.images.inputs import Inputs
from pyswarm.client.images.local import ENGINE_ID, digests_by_engine_id, images_beside, joined
from pyswarm.client.images.upload import Progress, send_blobs
from pyswarm.client.progress.report import Line
from pyswarm.common import api
from pyswarm.common.builds.docker import READING, Output

_STEP = re.compile(r"#\d+ (\[[^]]*\d+/\d+\] .*)|(Step \d+/\d+ .*)")
"""The first line of a step, with and without BuildKit."""
_KEPT_LINES = 100


class BuildReporter(Protocol):
    """The part of `deployment.reporter.Reporter` that builds use."""

    def info(self, text: str) -> None: ...

    def status(self, text: str) -> None: ...

    def warn_once(self, text: str) -> None: ...

    def start_progress(self) -> Progress: ...


class Building:
    """`choice` is `auto`, `client` or `node`. `flags` are added to each `docker build`.

    `stack` is the first part of the images' names. Only images with this part are reused.
    """

    def __init__(
        self, client: Client, stack: str, choice: str, flags: Sequence[str], reporter: BuildReporter, is_brief: bool
    ) -> None:
        self._is_brief = is_brief
        self._client = client
        self._stack = stack
        self._choice = choice
        self._flags = flags
        self._reporter = reporter
        self._stored = images_beside(client, stack)
        self._in_engine: dict[tuple[Builder, Inputs], str] = {}
        """The platform of the last image that a builder has made from the inputs."""

    def stored_builds(self, inputs: Inputs) -> list[api.Image]:
        """Return the stack's usable images that were built from the same inputs, newest first."""
        return [
            image
            for image in self._stored
            if image["Labels"].get(BUILD_INPUTS) in inputs.equivalent_digests and image["Copies"]
            if inputs.build.platforms or any(item["Architecture"] in self._nodes for item in image["Platforms"])
        ]

    def labels_of(self, reference: str) -> Mapping[str, str]:
        """Return the labels of one of the stack's stored images; none for any other reference."""
        return next((image["Labels"] for image in self._stored if image["Reference"] == reference), {})

    def build(self, inputs: Inputs, name: str) -> tuple[str, Mapping[str, str]]:
        """Build the image and send its blobs. Return its digest, and the labels to store it with."""
        platforms = inputs.build.platforms or [""]
        # An index needs the sizes of its manifests, which the list of stored images lacks.
        known = digests_by_engine_id(self._stored) if len(platforms) == 1 else {}
        digest = inputs.digest
        for folder in inputs.world_writable_folders():
            self._reporter.warn_once(
                f"WARNING: the files in {folder} are world-writable, and COPY keeps that mode. To change it, run "
                "`chmod -R go-w` on the folder, and deploy with --build."
            )
        manifests: list[Descriptor] = []
        for wanted in platforms:
            builder = self._builder(inputs, wanted)
            platform = wanted or self._default_platform(builder)
            self._reporter.info(f"Building {name} {f'for {platform} ' if platform else ''}{builder.place(platform)}")
            built = self._build(builder, inputs, platform, known)
            _check_platform(platform, built.manifests)
            manifests += built.manifests
        labels = {BUILD_INPUTS: digest if inputs.is_unchanged() else ""}
        if len(platforms) == 1:
            labels[ENGINE_ID] = built.image_id
        if not manifests:
            return known[built.image_id], labels
        digest, index = joined(manifests)
        if index:
            send_blobs(self._client, index, "index", lambda lines: None)
        return digest, labels

    def _build(self, builder: Builder, inputs: Inputs, platform: str, known: Collection[str] | None) -> Built:
        """Build the image, after those of other services that it needs in the builder's engine."""
        for base in inputs.bases:
            if self._in_engine.get((builder, base)) != platform:
                self._build(builder, base, platform, None)
        with brief_output(self._reporter) if self._is_brief else nullcontext(self._reporter.status) as output:
            built = builder.build(inputs, inputs.recipe_for(platform, self._flags), known, output)
        self._in_engine[builder, inputs] = platform
        return built

    def _builder(self, inputs: Inputs, platform: str) -> Builder:
        """Prefer an engine of the wanted architecture, and then the client's, which is more likely to emulate one."""
        builders = self._builders
        if any(flag.startswith("--ssh") for flag in inputs.build.options):
            builders = [builder for builder in builders if isinstance(builder, ClientBuilder)]
            if not builders:
                raise FailedPrecondition("the key build.ssh needs a Docker Engine on this machine, which has the keys")
        architectures = [builder.architecture for builder in builders]
        return builders[best_builder(architectures, [platform.split("/")[1]] if platform else self._nodes)]

    def _default_platform(self, builder: Builder) -> str:
        """Return the platform for a build that names none; empty if nodes have the builder's own architecture."""
        is_native = builder.architecture in self._nodes or not self._nodes
        architecture = builder.architecture if is_native else self._nodes[0]
        if others := sorted(set(self._nodes) - {architecture}):
            self._reporter.warn_once(
                f"WARNING: nodes with {', '.join(others)} cannot run an image that is built for {architecture}. To "
                "use them too, set build.platforms."
            )
        return "" if is_native else f"linux/{architecture}"

    @cached_property
    def _builders(self) -> list[Builder]:
        arguments = (self._client, self._reporter.start_progress)
        own, node = ClientBuilder(*arguments, self._reporter.warn_once), NodeBuilder(*arguments, self._stack)
        if self._choice == "node":
            return [_with_engine(node)]
        try:
            _ = own.architecture
        except FailedPrecondition as error:
            if self._choice == "client":
                raise FailedPrecondition(f"this machine cannot build: {error.message}") from None
            if shutil.which("docker"):
                self._reporter.info(f"A node builds instead of this machine's Docker: {error.message}")
            return [_with_engine(node)]
        # A deployer's build on a node can do less than its own engine, and may be refused.
        return [own, node] if self._choice == "auto" and self._client.is_admin and node.has_engine else [own]

    @cached_property
    def _nodes(self) -> list[str]:
        return node_architectures(self._client.get("/nodes"))


def _with_engine(node: NodeBuilder) -> NodeBuilder:
    if not node.has_engine:
        raise FailedPrecondition(
            f"a build needs a Docker Engine, and there is none {node.place('')}, which uses the native executor: run "
            "the command on a machine with Docker and `--builder client`, or send it to a manager with an engine "
            "(`--host`)"
        )
    return node


def node_architectures(nodes: Iterable[api.Node]) -> list[str]:
    """Return the nodes' architectures: first the one that most active nodes have."""
    counts = Counter[str]()
    for node in nodes:
        if machine := ((node.get("Description") or {}).get("Platform") or {}).get("Architecture"):
            counts[architecture_name(machine)] += node["Spec"]["Availability"] == "active"
    return sorted(counts, key=lambda name: (-counts[name], name))


def best_builder(builders: Sequence[str], wanted: Sequence[str]) -> int:
    """Return the number of the first builder with the earliest architecture in `wanted`; 0 if none has one."""
    return next((builders.index(name) for name in wanted if name in builders), 0)


def _check_platform(platform: str, manifests: Iterable[Descriptor]) -> None:
    """An engine may build on a local base image of another architecture, and then keeps that architecture."""
    for manifest in manifests if platform else ():
        if (actual := manifest["platform"]["architecture"]) != platform.split("/")[1]:
            raise FailedPrecondition(f"the image is for {actual}, not for {platform}: check its base image")


@contextmanager
def brief_output(reporter: BuildReporter) -> Iterator[Output]:
    """Yield a function that shows a build's current step. If the block fails, show the last lines in full."""
    kept = deque[str](maxlen=_KEPT_LINES)
    show, has_steps = reporter.start_progress(), False

    def output(line: str) -> None:
        nonlocal has_steps
        if step := _STEP.fullmatch(line):
            has_steps = True
            show([Line("build", step[1] or step[2])])
        if line.startswith(f"image: {READING}"):  # from a node that has built it
            show([Line("", line)])
        elif has_steps or not line or line.startswith("#"):
            kept.append(line)
        else:  # a warning, or a note that the build waits
            reporter.status(line)

    try:
        yield output
    except PyswarmError:
        for line in kept:
            reporter.status(line)
        raise
