"""Manifests, indexes and configs of pushed images."""

import json

import pytest

from core.docker import oci
from core.docker.images import MAX_BLOB, MAX_BLOBS
from core.errors import InvalidArgument, PyswarmError, ResourceExhausted
from core.model import ImageSpec, Platform
from manager.images.manifests import read_image
from tests.support.data.generated_specs import every_damage
from tests.support.data.pushes import Build, build_from, build_of, index_of

AMD, ARM = build_of(b"base", b"amd"), build_of(b"base", b"arm", architecture="arm64")
MANIFEST = json.loads(AMD.blobs[AMD.digest])
LAYER = MANIFEST["layers"][0]


async def read(build: Build) -> ImageSpec:
    async def data_of(digest: str) -> bytes:
        if digest not in build.blobs:
            raise InvalidArgument("missing")
        return build.blobs[digest]

    return await read_image("web", build.digest, data_of)


def changed(**fields: object) -> Build:
    return build_from(json.dumps(MANIFEST | fields).encode(), AMD.blobs.values())


def with_config(config: bytes) -> Build:
    return build_from(oci.manifest_of(config, []), [config])


async def test_index_lists_each_blob_once_and_skips_attestations():
    both = index_of(AMD, ARM, with_config(b'{"architecture": "unknown", "os": "unknown"}'))
    spec = await read(both)
    assert sorted((blob.digest, blob.size) for blob in spec.blobs) == sorted((k, len(v)) for k, v in both.blobs.items())
    assert spec.blobs[0].media_type == oci.INDEX
    assert set(spec.platforms) == {Platform("amd64", "linux"), Platform("arm64", "linux")}


async def test_empty_config_fits_every_platform():
    assert (await read(with_config(b"{}"))).platforms == ()


async def test_manifest_of_docker_keeps_its_media_type():
    media_type = "application/vnd.docker.distribution.manifest.v2+json"
    assert (await read(changed(mediaType=media_type))).blobs[0].media_type == media_type


@pytest.mark.parametrize(
    ("build", "error", "words"),
    [
        (build_from(b"\xff", ()), InvalidArgument, "not a JSON object"),
        (build_from(b"[" * 100_000, ()), InvalidArgument, "not a JSON object"),
        (changed(schemaVersion=1), InvalidArgument, "schemaVersion 2"),
        (changed(mediaType="text/html\r\nA: b"), InvalidArgument, "not an OCI or Docker manifest"),
        (changed(layers=[LAYER | {"digest": "sha256:../../x"}]), InvalidArgument, "needs a sha256 `digest`"),
        (changed(layers=[LAYER | {"urls": ["https://example.test"]}]), InvalidArgument, "has `urls`"),
        (changed(layers=[LAYER, LAYER | {"size": 1}]), InvalidArgument, "with the sizes 4 and 1"),
        (changed(layers=[LAYER | {"size": MAX_BLOB + 1}]), ResourceExhausted, "split this layer"),
        (build_of(*(b"%d" % number for number in range(MAX_BLOBS))), ResourceExhausted, "use fewer layers"),
        (with_config(b'{"os": "a\\nb"}'), InvalidArgument, "malformed `architecture` or `os`"),
        (index_of(), InvalidArgument, "must list 1 to"),
        (index_of(index_of(AMD)), InvalidArgument, "must list only manifests"),
        (index_of(with_config(b'{"architecture": "unknown", "os": "unknown"}')), InvalidArgument, "only attestations"),
    ],
)
async def test_bad_image_is_refused(build, error, words):
    with pytest.raises(error, match=words):
        await read(build)


@pytest.mark.parametrize("build", [AMD, index_of(AMD)], ids=["manifest", "index"])
async def test_no_damage_causes_an_unexpected_error(build):
    refused = 0
    for document in every_damage(json.loads(build.blobs[build.digest])):
        try:
            await read(build_from(json.dumps(document).encode(), build.blobs.values()))
        except PyswarmError:
            refused += 1
    assert refused > 10
