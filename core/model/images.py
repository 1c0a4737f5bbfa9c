"""Images that the cluster stores, and what managers and nodes tell each other about them.

Managers store only this description. The data is in the blob stores of the holders. Times are nanoseconds since the
epoch; sizes are bytes. docs/reference/images.md describes the behaviour.
"""

from dataclasses import dataclass, field

from core.model.meta import Meta
from core.model.spec import Platform

# Stored by the managers


@dataclass(frozen=True, slots=True)
class Blob:
    digest: str = ""
    """`sha256:` and 64 hexadecimal digits."""
    size: int = 0
    media_type: str = ""
    """Set only for manifests and indexes."""


@dataclass(frozen=True, slots=True)
class ImageSpec:
    name: str = ""
    """Without registry, tag and digest, such as `shop/web`."""
    labels: frozendict[str, str] = frozendict()
    digest: str = ""
    """The digest of the manifest or index."""
    blobs: tuple[Blob, ...] = ()
    """Each blob once: the index if there is one, and each manifest, followed by its config and its layers."""
    platforms: tuple[Platform, ...] = ()
    """Empty if the image fits every node."""

    @property
    def size(self) -> int:
        return sum(blob.size for blob in self.blobs)


@dataclass(frozen=True, slots=True)
class ImageHolder:
    """A node that must keep a copy of an image."""

    node_id: str = ""
    since: int = 0
    """When the node became a holder."""
    is_complete: bool = False
    """Whether the node has reported that it has all blobs."""
    error: str = ""
    """Why the node cannot complete its copy."""


@dataclass(frozen=True, slots=True)
class Image:
    """One build of an image that the cluster stores. The name and the digest together are unique."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ImageSpec = field(default_factory=ImageSpec)
    tags: tuple[str, ...] = ()
    """A tag belongs to at most one image of a name."""
    pushed_at: int = 0
    """When a user last pushed this image."""
    holders: tuple[ImageHolder, ...] = ()
    key: bytes = field(default=b"", repr=False)
    """Signs the tickets with which nodes fetch the blobs."""


@dataclass(frozen=True, slots=True)
class AddedImage:
    """The response to the start of a push."""

    id: str = ""
    warnings: tuple[str, ...] = ()
    """What was deleted to make room for the image."""


# Sent to nodes


@dataclass(frozen=True, slots=True)
class ImageSource:
    node_id: str = ""
    addr: str = ""
    """Without port."""


@dataclass(frozen=True, slots=True)
class ImageOrder:
    """An image that a node must hold, or that one of its unfinished tasks or jobs of volumes uses."""

    image_id: str = ""
    reference: str = ""
    """`pyswarm.invalid/NAME@DIGEST`."""
    blobs: tuple[Blob, ...] = ()
    sources: tuple[ImageSource, ...] = ()
    """The other holders, best first."""
    ticket: str = field(default="", repr=False)
    """What this node shows to a source (see `core.docker.images.ticket_for`)."""
    key: bytes = field(default=b"", repr=False)
    """Only for holders, which check other nodes' tickets with it."""
    held_since: int = 0
    """`ImageHolder.since`; 0 if the node is not a holder."""
    is_last_copy: bool = False
    """Whether the image is lost if this node leaves the cluster."""


@dataclass(frozen=True, slots=True)
class CachedImage:
    """Says that a node gets an image of a registry from the cluster, for the tasks that have these credentials."""

    image: str = ""
    registry_auth: str = field(default="", repr=False)
    reference: str = ""
    """That of an order. It is empty while the leader downloads the image."""


@dataclass(frozen=True, slots=True)
class NeededImages:
    """The images that services and kept releases need, under their names in an engine."""

    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ImageOrders:
    """The changes of a node's orders. The first message of a session is complete."""

    complete: bool = False
    orders: tuple[ImageOrder, ...] = ()
    removed: tuple[str, ...] = ()
    """Ids of images."""
    deleted: tuple[str, ...] = ()
    """All references in the node's latest `NodeImages.in_engine` whose images the cluster no longer stores."""
    cached: tuple[CachedImage, ...] = ()
    """Always complete."""
    needed: NeededImages | None = None
    """The response to a new value of `NodeImages.clean_up`."""


# Reported by nodes


@dataclass(frozen=True, slots=True)
class ImageStatus:
    """The state of a holder's copy. See `ImageHolder` for the fields of the same name."""

    image_id: str = ""
    held_since: int = 0
    """From the order. The leader ignores a status that belongs to an earlier order."""
    is_complete: bool = False
    error: str = ""


@dataclass(frozen=True, slots=True)
class NodeImages:
    """A node's complete report."""

    images: tuple[ImageStatus, ...] = ()
    """The copies that the node must hold. An image that is not listed keeps its last state."""
    in_engine: tuple[str, ...] = ()
    """The references of the cluster's images that the node's engine has."""
    clean_up: int = 0
    """The number of the clean-up that waits for `ImageOrders.needed`, because the node is short of space; else 0."""
