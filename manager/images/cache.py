"""Finds and stores the cluster's copies of images from registries, and decides who may use them."""

import hmac
from dataclasses import replace

from core.docker.image_cache import ACCESS, ON, ORIGIN, PUBLIC, cache_name, origin_of
from core.model import Cluster, Image, Node, TaskSpec
from manager.rules.platforms import normal_platform
from manager.state.store import Event, Transaction, View

MAX_CREDENTIALS = 100
"""The number of different credentials that an image remembers. The registry checks the others again."""


def is_cache_on(view: View) -> bool:
    return view.cluster is not None and view.cluster.spec.image_cache == ON


def switches_cache(event: Event) -> bool:
    new, old = event.object, event.old
    return isinstance(new, Cluster) and isinstance(old, Cluster) and new.spec.image_cache != old.spec.image_cache


def find_cached(view: View, origin: str) -> Image | None:
    copies = (
        image for image in view.find(Image, "name", cache_name(origin)) if image.spec.labels.get(ORIGIN) == origin
    )
    return max(copies, key=lambda image: image.pushed_at, default=None)


def cached_for(view: View, spec: TaskSpec) -> Image | None:
    origin = origin_of(spec.container.image) if is_cache_on(view) else ""
    return find_cached(view, origin) if origin else None


def is_private(image: Image) -> bool:
    """Return whether the image comes from a registry, and was only read with credentials."""
    return ORIGIN in image.spec.labels and image.spec.labels.get(ACCESS) != PUBLIC


def may_use(image: Image, registry_auth: str) -> bool:
    return not is_private(image) or _proof(image, registry_auth) in _proofs(image)


def fits(image: Image, node: Node | None) -> bool:
    """Return whether the node can run the cached image, which has only the platform of the manager that pulled it."""
    if node is None or node.description is None:
        return False
    platforms = image.spec.platforms
    return not platforms or normal_platform(node.description.platform) in map(normal_platform, platforms)


def grant_access(tx: Transaction, image_id: str, origin: str, registry_auth: str, now: int) -> None:
    """Record that the registry has shown the cached image to a client with these credentials."""
    image = tx.get(Image, image_id)
    if image is None:
        return
    proofs = list(dict.fromkeys((_proof(image, registry_auth), *_proofs(image))))
    access = " ".join(proofs[:MAX_CREDENTIALS]) if registry_auth and PUBLIC not in proofs else PUBLIC
    tx.update(
        replace(image, spec=replace(image.spec, labels=frozendict({ORIGIN: origin, ACCESS: access})), pushed_at=now)
    )


def _proofs(image: Image) -> list[str]:
    return image.spec.labels.get(ACCESS, "").split()


def _proof(image: Image, registry_auth: str) -> str:
    """The key keeps those who see the label from guessing the password. The prefix separates this from tickets."""
    return hmac.new(image.key, b"credentials " + registry_auth.encode(), "sha256").hexdigest()[:32]
