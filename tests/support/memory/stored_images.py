"""Stores descriptions of images in a cluster in memory, in place of pushes and of holders' reports."""

from dataclasses import replace

from core.docker import oci
from core.docker.images import reference_of
from core.model import Blob, Image, ImageSpec, ImageStatus, Platform, Role
from manager.images import catalog
from manager.images.holders import copying
from manager.images.orders import record_status
from manager.state.store import Transaction
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node


def image_spec(name: str, build: object, labels: dict[str, str] | None = None, architecture: str = "") -> ImageSpec:
    """Return an image with a manifest, a layer of its own, and a base layer that all images share."""
    manifest = Blob(oci.digest_of(f"manifest {build}".encode()), 500, oci.MANIFEST)
    layers = Blob(oci.digest_of(b"base"), 200 << 20), Blob(oci.digest_of(f"layer {build}".encode()), 1 << 20)
    platforms = (Platform(architecture, "linux"),) if architecture else ()
    return ImageSpec(name, labels or {}, manifest.digest, (manifest, *layers), platforms)


def push_to(tx: Transaction, spec: ImageSpec, node_id: str, now: int, tag: str = "") -> str:
    """Store the image with a complete copy on this node, and return its id."""
    image_id = catalog.add_image(
        tx, f"{spec.name}-{spec.digest[7:15]}", b"key " + spec.digest.encode(), spec, node_id, now
    )
    report_copies(tx, image_id, node_id)
    catalog.tag_image(tx, image_id, tag, spec.labels, now)
    return image_id


def report_copies(tx: Transaction, image_id: str, *node_ids: str, error: str = "") -> None:
    """Report the copies of these holders as complete or failed; by default, of all that are copying."""
    image = tx.get(Image, image_id)
    assert image is not None
    for holder in [item for item in image.holders if item.node_id in node_ids] if node_ids else copying(tx, image):
        record_status(tx, holder.node_id, ImageStatus(image_id, holder.since, not error, error))


class ImageCluster(SmallCluster):
    """Nodes whose names begin with `m` are managers. Images are pushed to the first node."""

    def __init__(self, names: str) -> None:
        super().__init__()
        self.first = names.split()[0]
        for name in names.split():
            self.add(name)

    def add(self, name: str, **fields) -> None:
        role = Role.MANAGER if name.startswith("m") else Role.WORKER
        self.put_node(replace(make_node(name, **fields), role=role))
        self.settle()

    def push(self, build: object = 1, name: str = "web", **fields) -> str:
        self.wait(1)
        image_id = self.write(lambda tx: push_to(tx, image_spec(name, build, **fields), self.first, self.now))
        self.settle()
        return image_id

    def copied(self, image_id: str, *names: str, error: str = "") -> None:
        self.write(lambda tx: report_copies(tx, image_id, *names, error=error))
        self.settle()

    def image(self, image_id: str) -> Image:
        return self.store.get(Image, image_id)

    def holders(self, image_id: str) -> str:
        return " ".join(sorted(holder.node_id for holder in self.image(image_id).holders))

    def using(self, image_id: str, **fields):
        return spec(image=reference_of(self.image(image_id).spec), **fields)

    def stored(self) -> set[str]:
        return {image.id for image in self.store.all(Image)}
