"""Sends an image of this machine's engine to the cluster."""

import re
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from core.docker.images import DEFAULT_TAG, DOCKER_HUB, check_name, registry_of
from core.docker.oci import Descriptor, digest_of, index_of
from core.errors import FailedPrecondition, InvalidArgument
from pyswarm.client.connection import Client
from pyswarm.client.formatting import short_image_name
from pyswarm.client.images.upload import IMAGES, Progress, send_blobs, store_image
from pyswarm.client.progress.report import Line
from pyswarm.common import api
from pyswarm.common.builds.docker import READING, Docker
from pyswarm.common.builds.push_endpoint import StoredSize

ENGINE_ID = "pyswarm.image-id"
"""The label of a stored image with its id in the engine from which it came."""


def name_in_cluster(image: str) -> tuple[str, str]:
    """Return the name without the registry, and the tag. Raises InvalidArgument."""
    if re.fullmatch("(sha256:)?[0-9a-f]{12,64}", image):
        raise InvalidArgument(f"{image} is an image's id: add the name under which the cluster stores the image")
    short = short_image_name(image).partition("@")[0]
    name, _, tag = (short if registry_of(short) == DOCKER_HUB else short.partition("/")[2]).partition(":")
    check_name(name, tag)
    return name, tag or DEFAULT_TAG


def push_image(client: Client, docker: Docker, image: str, name: str, tag: str, progress: Progress) -> api.PushedImage:
    """Store the engine's `image` under `name` and `tag`. Return the stored image."""
    try:
        image_id = docker.inspect(image)["Id"]
    except FailedPrecondition as error:
        raise FailedPrecondition(
            f"{error.message.rstrip('.')}; run this command on a machine whose Docker Engine has {image}"
        ) from None
    known = digests_by_engine_id(images_beside(client, name)).get(image_id)
    digest, index = (known, {}) if known else joined(send_local_image(client, docker, image_id, progress))
    return store_image(client, name, digest, index, progress, tag, {ENGINE_ID: image_id})


def send_local_image(
    client: Client, docker: Docker, image_id: str, progress: Progress, stored_size: StoredSize | None = None
) -> list[Descriptor]:
    """Send the blobs that the cluster lacks. Return the manifests: one for each platform that the engine has."""

    def report(text: str) -> None:
        progress([Line("image", text)])

    report(READING)
    with tempfile.TemporaryDirectory(prefix="pyswarm-image-") as folder:
        images = docker.export(image_id, Path(folder), stored_size, report)
        send_blobs(
            client, {digest: path for image in images for digest, path in image.blobs.items()}, "image", progress
        )
    return [image.manifest for image in images]


def joined(manifests: Sequence[Descriptor]) -> tuple[str, Mapping[str, bytes]]:
    """Return the digest of the image that consists of `manifests`, and the blob of its index if it needs one."""
    if len(manifests) == 1:
        return manifests[0]["digest"], {}
    index = index_of(manifests)
    return digest_of(index), {digest_of(index): index}


def images_beside(client: Client, name: str) -> list[api.Image]:
    """Return the stored images whose names have the same first part as `name`, which is the stack of a build.

    Only their labels can be trusted: whoever may push an image can give it the labels of any other.
    """
    return [image for image in client.get(IMAGES) if image["Name"].partition("/")[0] == name.partition("/")[0]]


def digests_by_engine_id(stored: Sequence[api.Image]) -> dict[str, str]:
    """Return the digests of the stored images that need not be read from an engine again."""
    return {
        image["Labels"][ENGINE_ID]: image["Digest"]
        for image in reversed(stored)
        if image["Copies"] and ENGINE_ID in image["Labels"]
    }
