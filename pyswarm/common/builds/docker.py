"""Runs the `docker` command: builds an image, and reads it from the engine."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path

from core.docker.image_archive import BlobFolder, SavedImage, read_archive
from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from core.units import format_size
from pyswarm.common import api
from pyswarm.common.builds.engine_choice import for_builds
from pyswarm.common.builds.push_endpoint import PushEndpoint, StoredSize, push_endpoint
from pyswarm.common.builds.recipe import Recipe, Sources, build_arguments
from pyswarm.common.builds.ticker import ticking

READING = "reading it from the engine"
_TIMEOUT = 20.0
"""The timeout for the engine's first response, in seconds."""
_PUSH_TIMEOUT = 10.0
"""The timeout for the first request of a push, in seconds. Some engines keep retrying an unreachable endpoint."""
_MAX_LINE = 1 << 16
_OPTIONAL_FLAGS = ("--shm-size", "--ulimit")
"""If the command lacks these flags, the build runs without them."""
_ADVICE = "install the plugin buildx (the package docker-buildx or docker-buildx-plugin)"
_KILLED_STEP = re.compile(r"(exit|non-zero) code: 137$|ResourceExhausted: .*cannot allocate memory")
"""The command exits with 1 after any failure. Only its last line has the step's exit code."""
_LACKS_MEMORY = (
    "; the step was killed, probably because the machine ran out of memory: run the command with `--builder client` on "
    "a machine with more free memory"
)

Output = Callable[[str], None]


class Docker:
    """The `docker` command, and the engine that `environment` selects. Errors are FailedPrecondition."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = for_builds(environment)
        found = (shutil.which("docker", path=folder) for folder in os.get_exec_path(environment))
        # OrbStack's and the snap's `docker` are links to programs that act on the name by which they are called.
        self._programs = list({os.path.realpath(path): path for path in found if path and os.path.isabs(path)}.values())
        self._process: subprocess.Popen[bytes] | None = None
        self._is_cancelled = False
        self._lock = threading.Lock()

    @cached_property
    def architecture(self) -> str:
        """The engine's architecture, such as `amd64`. Raises an error if there is no engine for Linux images."""
        system, _, name = self.run("version", "--format={{.Server.Os}}/{{.Server.Arch}}", timeout=_TIMEOUT).partition(
            "/"
        )
        if system != "linux":
            raise FailedPrecondition(f"the Docker Engine runs {system} containers: switch it to Linux containers")
        return name

    def inspect(self, image: str) -> api.EngineImage:
        found: list[api.EngineImage] = json.loads(self.run("image", "inspect", "--", image))
        return found[0]

    def build(self, recipe: Recipe, sources: Sources, tags: Sequence[str], output: Output) -> str:
        """Build an image, and return its id. Remove the earlier image of the first tag if nothing else uses it."""
        program, known = self._builder
        has_buildkit = "--secret" in known
        if not has_buildkit:
            output(f"WARNING: this build runs without BuildKit, which many Dockerfiles need: {_ADVICE}")
        earlier = self.run("image", "ls", "--quiet", "--no-trunc", tags[0])
        with tempfile.TemporaryDirectory(prefix="pyswarm-build-", dir=_folder_for(program)) as folder:
            dockerfile = Path(folder, "Dockerfile")
            dockerfile.write_bytes(recipe.dockerfile.encode())
            # This file replaces the context's `.dockerignore`, unless it is empty.
            Path(folder, "Dockerfile.dockerignore").write_bytes(f"{recipe.ignored}\n".encode())
            arguments, variables = build_arguments(recipe, sources, dockerfile, self._environment)
            own = [f"--iidfile={folder}/id", *(f"--tag={tag}" for tag in tags)]
            own += [flag for flag in ("--progress=plain", "--load", "--force-rm") if flag.partition("=")[0] in known]
            # Attestations contain the time, so each build would have another id.
            variables |= {"DOCKER_BUILDKIT": str(int(has_buildkit)), "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
            self._follow([program, "build", *own, *_supported(arguments, known, output)], variables, output)
            try:
                built = self.inspect(Path(folder, "id").read_text().strip())["Id"]
            except FailedPrecondition:  # with the containerd store, buildx writes a digest that is not the image's id
                built = self.inspect(tags[0])["Id"]
        if earlier and earlier != built:
            self._remove_if_unnamed(earlier)
        return built

    def export(self, image: str, folder: Path, stored_size: StoredSize | None, report: Output) -> list[SavedImage]:
        """Write the blobs of the image with this id into `folder`. Layers that `stored_size` knows may be left out.

        If it takes long, another thread passes texts that begin with `READING` to `report`.
        """
        with ticking(report, lambda: f"{READING}: {format_size(_size_of_files(folder))} so far"):
            return self._export(image, folder, stored_size)

    def _export(self, image: str, folder: Path, stored_size: StoredSize | None) -> list[SavedImage]:
        if stored_size is not None:
            # A push only saves time, and a rootless engine cannot reach the endpoint. So any error leads to `save`.
            with suppress(PyswarmError, OSError):
                if host := self._local_host():
                    return self._push(host, image, BlobFolder(folder), stored_size)
        with self._started([self._program, "save", "--", image], stderr=subprocess.PIPE) as process:
            assert process.stdout
            try:
                return read_archive(process.stdout, folder)
            except InvalidArgument as error:
                _, errors = process.communicate()
                raise FailedPrecondition(f"docker save failed: {_last_line(errors) or error.message}") from None
            except OSError as error:
                raise FailedPrecondition(f"cannot write the image to {folder.parent}: {error.strerror}") from None

    def run(self, *arguments: str, timeout: float | None = None) -> str:
        """Run the command, and return its output."""
        with self._started([self._program, *arguments], stderr=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate(timeout=timeout)
            except subprocess.TimeoutExpired:
                raise FailedPrecondition(f"the Docker Engine did not respond within {timeout:.0f} s") from None
        if process.returncode:
            raise FailedPrecondition(_last_line(errors) or f"docker {arguments[0]} exited with {process.returncode}")
        return output.decode(errors="replace").strip()

    def cancel(self) -> None:
        """End the running command, and start no other. Any thread may call this."""
        with self._lock:
            self._is_cancelled = True
            if self._process:
                self._process.terminate()

    @property
    def _program(self) -> str:
        if not self._programs:
            raise FailedPrecondition("the command docker is not installed")
        return self._programs[0]

    @cached_property
    def _builder(self) -> tuple[str, set[str]]:
        """The first program that can use BuildKit, or else the first of all, and the flags of its `docker build`."""
        for program in self._programs:
            if "--secret" in (flags := self._build_flags(program, "1")):
                return program, flags
        return self._program, self._build_flags(self._program, "0")

    def _local_host(self) -> str:
        """Return the engine's address; empty if it is on another machine, whose loopback must not get the image."""
        if sys.platform == "linux":
            host = self.run("context", "inspect", "--format={{.Endpoints.docker.Host}}")
            if host.startswith("unix://"):
                return host
        return ""

    def _push(self, host: str, image: str, blobs: BlobFolder, stored_size: StoredSize) -> list[SavedImage]:
        with (
            # The id is the digest of the config, which is always needed.
            push_endpoint(blobs, lambda digest: None if digest == image else stored_size(digest)) as endpoint,
            tempfile.TemporaryDirectory(prefix="pyswarm-push-", dir=_folder_for(self._program)) as settings,
        ):
            logins = {endpoint.address: {"auth": endpoint.credentials}}
            Path(settings, "config.json").write_text(json.dumps({"auths": logins}))
            command = [self._program, f"--config={settings}", f"--host={host}", "push", "--quiet", endpoint.image]
            self.run("tag", image, endpoint.image)
            try:
                with self._started(command) as process:
                    _wait_for_push(process, endpoint)
            finally:
                self.run("image", "rm", endpoint.image)
        return blobs.images(endpoint.manifest)

    def _build_flags(self, program: str, buildkit: str) -> set[str]:
        with self._started([program, "build", "--help"], {"DOCKER_BUILDKIT": buildkit}) as process:
            text = process.communicate()[0].decode(errors="replace")
        return set(re.findall(r"^ +(?:-\w, )?(--[a-z-]+)", text, re.MULTILINE))

    def _follow(self, command: Sequence[str], variables: Mapping[str, str], output: Output) -> None:
        last = ""
        with self._started(command, variables) as process:
            assert process.stdout
            while data := process.stdout.readline(_MAX_LINE):
                output(line := data.decode(errors="replace").rstrip())
                last = line if line and not line.startswith("View build details") else last
            if process.wait():
                if _KILLED_STEP.search(last):
                    last += _LACKS_MEMORY
                raise FailedPrecondition(last or f"docker build exited with {process.returncode}")

    def _remove_if_unnamed(self, image: str) -> None:
        try:
            found = self.inspect(image)
            if not found["RepoTags"] and not found["RepoDigests"]:
                self.run("image", "rm", image)
        except FailedPrecondition:
            pass  # a container or another image uses it, or it is gone

    @contextmanager
    def _started(
        self, command: Sequence[str], variables: Mapping[str, str] | None = None, stderr: int = subprocess.STDOUT
    ) -> Iterator[subprocess.Popen[bytes]]:
        environment = {**self._environment, **(variables or {})}
        with self._lock:
            if self._is_cancelled:
                raise FailedPrecondition("the build was cancelled")
            try:
                self._process = process = subprocess.Popen(
                    command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr
                )
            except (OSError, ValueError) as error:
                raise FailedPrecondition(f"cannot run {command[0]}: {error}") from None
        with process:
            try:
                yield process
            finally:
                process.terminate()


def _wait_for_push(process: subprocess.Popen[bytes], endpoint: PushEndpoint) -> None:
    """Wait until the push has succeeded. Raise FailedPrecondition otherwise, without waiting for its retries."""
    deadline = time.monotonic() + _PUSH_TIMEOUT
    while (
        process.returncode is None and not endpoint.has_failed and (endpoint.has_login or time.monotonic() < deadline)
    ):
        with suppress(subprocess.TimeoutExpired):
            process.communicate(timeout=1)
    if process.returncode != 0:
        raise FailedPrecondition("docker push failed")


def _size_of_files(folder: Path) -> int:
    """Return the bytes of the files in `folder`, without those of its subfolders."""
    size = 0
    for path in folder.iterdir():
        with suppress(FileNotFoundError):  # a complete blob is renamed
            if path.is_file():
                size += path.stat().st_size
    return size


def _folder_for(program: str) -> Path | None:
    """Return a folder for temporary files that `program` can read, or None for the default. A snap has its own /tmp."""
    folder = Path("~/snap/docker/common").expanduser()
    return folder if Path(program).resolve().name == "snap" and folder.is_dir() else None


def _supported(arguments: Sequence[str], known: set[str], output: Output) -> Iterator[str]:
    """Yield the arguments. Raise FailedPrecondition for a flag that the build needs but is not `known`."""
    for argument in arguments:
        flag = argument.partition("=")[0]
        if flag in known or flag == "--" or not flag.startswith("--"):
            yield argument
        elif flag in _OPTIONAL_FLAGS:
            output(f"WARNING: this build runs without {flag}, which its docker command lacks: {_ADVICE}")
        else:
            raise FailedPrecondition(f"its docker command lacks the flag {flag}: {_ADVICE}")


def _last_line(output: bytes) -> str:
    return output.decode(errors="replace").strip().rpartition("\n")[2]
