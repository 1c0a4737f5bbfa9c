"""Reading the archives of `docker save`."""

import gzip
import io
import json
import tarfile

import pytest

from core.docker import oci
from core.docker.image_archive import read_archive
from core.errors import InvalidArgument

LAYER = b"layer"


def config_of(*layers: bytes, architecture: str = "amd64", system: str = "linux") -> bytes:
    rootfs = {"diff_ids": [oci.digest_of(layer) for layer in layers]}
    return json.dumps({"os": system, "architecture": architecture, "rootfs": rootfs}).encode()


def archive(files: dict[str, bytes | str]) -> bytes:
    """A text is the target of a symbolic link."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            if isinstance(content, str):
                member.type, member.linkname, content = tarfile.SYMTYPE, content, b""
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return data.getvalue()


def described(data: bytes) -> oci.Descriptor:
    return oci.descriptor("application/any", oci.digest_of(data), len(data))


def manifest(config: bytes, *layers: bytes) -> bytes:
    return json.dumps({"config": described(config), "layers": list(map(described, layers))}).encode()


def index(*manifests: bytes) -> bytes:
    return json.dumps({"manifests": list(map(described, manifests))}).encode()


def layout(top: bytes, *blobs: bytes) -> bytes:
    files = {f"blobs/{oci.digest_of(blob).replace(':', '/')}": blob for blob in (top, *blobs)}
    return archive({**files, "index.json": index(top)})


CONFIG = config_of(LAYER, LAYER)
LISTED = json.dumps([{"Config": "c.json", "Layers": ["a/layer.tar", "b/layer.tar"]}]).encode()
OLD = {"a/layer.tar": "../b/layer.tar", "b/layer.tar": LAYER, "c.json": CONFIG, "manifest.json": LISTED}


def test_both_formats_give_the_same_image_and_write_only_into_the_folder(tmp_path):
    (folder := tmp_path / "blobs").mkdir()
    (old,) = read_archive(io.BytesIO(archive({**OLD, "../outside": b""})), folder)
    assert read_archive(io.BytesIO(layout(manifest(CONFIG, LAYER, LAYER), CONFIG, LAYER)), folder) == [old]
    canonical = oci.manifest_of(CONFIG, [oci.descriptor(oci.LAYER, oci.digest_of(LAYER), len(LAYER))] * 2)
    assert {path.read_bytes() for path in old.blobs.values()} == {canonical, CONFIG, LAYER}
    assert list(tmp_path.iterdir()) == [folder]


def test_only_complete_platforms_count_and_compressed_layers_are_marked(tmp_path):
    packed = gzip.compress(LAYER)
    arm, amd, attestation = config_of(LAYER, architecture="arm64"), config_of(b"gone"), config_of(system="unknown")
    manifests = (manifest(arm, packed), manifest(amd, b"gone"), manifest(attestation))
    data = layout(index(*manifests, b"not saved"), *manifests, arm, amd, attestation, packed)
    (image,) = read_archive(io.BytesIO(data), tmp_path)
    assert image.manifest["platform"] == {"os": "linux", "architecture": "arm64"}
    assert json.loads(image.blobs[image.manifest["digest"]].read_bytes())["layers"][0]["mediaType"].endswith("+gzip")


@pytest.mark.parametrize(
    "data",
    [
        b"",
        archive(OLD)[:1026],
        archive({**OLD, "a/layer.tar": "/etc/passwd"}),
        archive({**OLD, "c.json": b"[]"}),
        archive({"index.json": b'{"manifests": [{"digest": "../../etc/passwd"}]}'}),
        layout(manifest(CONFIG, LAYER, LAYER), CONFIG),
    ],
    ids=["empty", "cut", "link", "config", "digest", "layer"],
)
def test_damaged_archive_is_refused(tmp_path, data):
    with pytest.raises(InvalidArgument, match="the image from the engine"):
        read_archive(io.BytesIO(data), tmp_path)
