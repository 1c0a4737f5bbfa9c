"""Builds on this manager's node. A client first sends the pieces of its folders that the node lacks."""

import asyncio
import base64
import time
from functools import cache
from pathlib import Path

from aiohttp import web

from core.docker.oci import architecture_name
from core.errors import InvalidArgument, PyswarmError
from core.executors import DOCKER, executor_of
from pyswarm.common import api
from pyswarm.common.builds.recipe import MAIN, Recipe
from pyswarm.common.http import JSON, as_json, json_response, read_body
from pyswarm.daemon.api.handlers.blobs import read_digests, receive_blob
from pyswarm.daemon.api.handlers.system import without_engine
from pyswarm.daemon.api.node_builds import MAX_PIECE, Confined, Folder, Job, NodeBuilds
from pyswarm.daemon.http.audit import record
from pyswarm.daemon.http.request import control, node_of
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import Blobs, NodeApi
from pyswarm.daemon.wire.fields import Fields

_LONGEST_BUILD = 24 * 3600


async def missing(request: web.Request) -> web.Response:
    """Return in `Missing` those of `Digests` that this node lacks."""
    return await missing_in(request, _builds(request).pieces)


async def missing_in(request: web.Request, pieces: Blobs) -> web.Response:
    digests = read_digests(await read_body(request))
    found = await asyncio.to_thread(lambda: [digest for digest in digests if not pieces.touch(digest)])
    return json_response(api.MissingBlobs(Missing=found))


async def upload(request: web.Request) -> web.Response:
    """Store the body as a piece, in the same way as a blob. Unused pieces are removed after two weeks."""
    return await upload_to(request, _builds(request).pieces)


async def upload_to(request: web.Request, pieces: Blobs) -> web.Response:
    await receive_blob(request, pieces, MAX_PIECE)
    return done(201)


async def prune(request: web.Request) -> web.Response:
    """Remove the pieces that no build has used in the last ten minutes."""
    await asyncio.to_thread(_builds(request).remove_pieces, 0)
    return done(204)


async def note_local(request: web.Request) -> web.Response:
    """Record that a client on this machine has just built for `Seconds`, so that the node may delete that cache."""
    builds, seconds = _builds(request), Fields(await read_body(request)).number("Seconds")
    if not 0 < seconds <= _LONGEST_BUILD:
        raise InvalidArgument(f"Seconds must be above 0, and at most {_LONGEST_BUILD}")
    builds.record(time.time() - seconds)
    return done(204)


async def show_builder(request: web.Request) -> web.Response:
    """Return the `Name` and `Architecture` of the node on which your builds run, and whether it `HasEngine`.

    For an admin, it is this node. For a deployer, [it depends](images.md#builds-of-deployers) on `stack` and
    `platform`.
    """
    control(request)  # refuses the request on a worker
    info = await node_of(request).engine_info() or without_engine()
    name, architecture = str(info["Name"]), architecture_name(str(info["Architecture"]))
    return json_response(api.Builder(Name=name, Architecture=architecture, HasEngine=executor_of(info) == DOCKER))


async def build(request: web.Request) -> web.StreamResponse:
    """Run `docker build` on this node, and keep the image's blobs as if they were uploaded.

    Each line of the response is a JSON object with a line of `Output`. The last has an `Error`, or the image's `ID` and
    its `Manifests`. Closing the connection ends the build. `pyswarm/client/images/builders.py` writes the body.
    A deployer's build is [confined](images.md#builds-of-deployers), and runs on one of its team's nodes.
    """
    return await respond(request, _builds(request), read_job(Fields(await read_body(request))))


async def respond(
    request: web.Request, builds: NodeBuilds, job: Job, confined: Confined | None = None
) -> web.StreamResponse:
    """Run the build, and send its output."""
    blobs, loop = node_of(request).images().store, asyncio.get_running_loop()
    response = web.StreamResponse(headers=JSON)
    record(request, response.status)
    await response.prepare(request)
    messages: asyncio.Queue[api.BuildMessage] = asyncio.Queue()

    def output(line: str) -> None:
        loop.call_soon_threadsafe(messages.put_nowait, api.BuildMessage(Output=line))

    async def run() -> None:
        try:
            image_id, manifests = await builds.build(job, blobs, output, confined)
            messages.put_nowait({"ID": image_id, "Manifests": manifests})
        except PyswarmError as error:
            messages.put_nowait({"Error": error.message})

    async with asyncio.TaskGroup() as group:
        running = group.create_task(run())
        try:
            while "Output" in (message := await messages.get()):
                await response.write(as_json(message) + b"\n")
            await response.write(as_json(message) + b"\n")
        except ConnectionResetError:
            running.cancel()
    return response


def _builds(request: web.Request) -> NodeBuilds:
    control(request)  # refuses the request on a worker
    return builds_of(node_of(request))


def builds_of(node: NodeApi) -> NodeBuilds:
    return _builds_in(node.build_folder, node.engine_url)


@cache
def _builds_in(folder: Path, engine_url: str) -> NodeBuilds:
    return NodeBuilds(folder, engine_url)


def read_job(fields: Fields) -> Job:
    recipe = Recipe(
        dockerfile=fields.text("Dockerfile"),
        dockerfile_name=fields.text("DockerfileName"),
        ignored=fields.text("Ignored"),
        urls=fields.labels("URLs"),
        args=fields.labels("Args"),
        platform=fields.text("Platform"),
        flags=fields.texts("Flags"),
    )
    folders = {
        folder.text("Name"): Folder(folder.texts("Listing"), folder.texts("Data"))
        for folder in fields.children("Folders")
    }
    try:
        secrets = {name: base64.b64decode(text, validate=True) for name, text in fields.labels("Secrets").items()}
    except ValueError:
        raise InvalidArgument("the values of Secrets must be in base64") from None
    job = Job(recipe, folders, secrets, fields.texts("Tags"), fields.maybe_texts("Known"))
    fields.refuse_others()
    if not job.tags or MAIN not in {*folders, *recipe.urls}:
        raise InvalidArgument("a build needs Tags, and a context without a name in Folders or URLs")
    return job
