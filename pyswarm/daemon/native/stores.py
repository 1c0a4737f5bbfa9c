"""The calls about the node's images and volumes."""

import asyncio

from aiohttp import web

from core.errors import InvalidArgument, NotFound
from manager.control.filters import has_labels
from pyswarm.common.http import json_response, parse_json
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.native.lookup import backend_of, known_filters
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import Json, show_time
from worker.executor.native.images.registries import look_up
from worker.executor.native.volumes.folders import Volume
from worker.executor.native.volumes.options import device_mount
from worker.images.local import LocalImage

_DRIVER = "local"


async def list_images(request: web.Request) -> web.Response:
    known_filters(request, ())
    entries = await (await backend_of(request)).images.entries()
    return json_response(
        [
            {
                "Id": entry.id,
                "ParentId": "",
                "RepoTags": [name for name in entry.names if "@" not in name],
                "RepoDigests": list(entry.digests),
                "Created": entry.created,
                "Size": entry.size,
                "VirtualSize": entry.size,
                "SharedSize": -1,
                "Containers": -1,
                "Labels": None,
            }
            for entry in sorted(entries, key=lambda entry: -entry.created)
        ]
    )


async def inspect_image(request: web.Request) -> web.Response:
    image = await _image(request)
    config = await (await backend_of(request)).images.config(image.id)
    described = {"Id": image.id, "Size": image.size, "Os": "linux", "Architecture": image.architecture}
    return json_response({**described, "Config": config})


async def remove_image(request: web.Request) -> web.Response:
    images, name = (await backend_of(request)).images, request.match_info["ref"]
    await _image(request)
    await asyncio.shield(images.remove(name))
    if await images.find(name) is not None:
        raise InvalidArgument("the native executor removes an image only by its names: use NAME:TAG")
    return json_response([{"Untagged": name}])


async def _image(request: web.Request) -> LocalImage:
    name = request.match_info["ref"]
    if (image := await (await backend_of(request)).images.find(name)) is None:
        raise NotFound(f"No such image: {name}")
    return image


async def distribution(request: web.Request) -> web.Response:
    found = await look_up(request.match_info["ref"], request.headers.get("X-Registry-Auth", ""))
    return json_response({"Descriptor": found.manifest, "Platforms": found.platforms})


async def list_volumes(request: web.Request) -> web.Response:
    volumes, wanted = (
        (await backend_of(request)).volumes,
        known_filters(request, ("name", "label", "driver", "dangling")),
    )
    found = []
    for volume in await asyncio.to_thread(volumes.folders.all):
        dangling = {"false", "0"} if await volumes.containers(volume.name) else {"true", "1"}
        if (
            any(part in volume.name for part in wanted.get("name", ("",)))
            and has_labels(volume.labels, wanted.get("label", ()))
            and _DRIVER in wanted.get("driver", (_DRIVER,))
            and dangling.intersection(wanted.get("dangling", dangling))
        ):
            found.append(_show_volume(volume))
    return json_response({"Volumes": found, "Warnings": None})


async def inspect_volume(request: web.Request) -> web.Response:
    return json_response(_show_volume(await _volume(request)))


async def create_volume(request: web.Request) -> web.Response:
    fields = Fields(parse_json(await request.read() or b"{}", "the request body"))
    if fields.text("Driver") not in ("", _DRIVER):
        raise InvalidArgument("the native executor has only the volume driver local: use a node with a Docker Engine")
    device_mount(options := fields.labels("DriverOpts"))
    folders = (await backend_of(request)).volumes.folders
    volume = await asyncio.shield(folders.provide(fields.text("Name"), fields.labels("Labels"), options))
    return json_response(_show_volume(volume), 201)


async def remove_volume(request: web.Request) -> web.Response:
    if not flag(request, "force"):
        await _volume(request)
    await asyncio.shield((await backend_of(request)).volumes.remove(request.match_info["ref"]))
    return web.Response(status=204)


async def _volume(request: web.Request) -> Volume:
    name = request.match_info["ref"]
    if (volume := await asyncio.to_thread((await backend_of(request)).volumes.folders.get, name)) is None:
        raise NotFound(f"get {name}: no such volume")
    return volume


def _show_volume(volume: Volume) -> Json:
    return {
        "Name": volume.name,
        "Driver": _DRIVER,
        "Mountpoint": str(volume.data),
        "CreatedAt": show_time(volume.created),
        "Labels": dict(volume.labels) or None,
        "Options": dict(volume.options) or None,
        "Scope": "local",
    }
