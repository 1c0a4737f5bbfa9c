"""Finds the stored images that a task needs."""

from core.docker.image_cache import cache_name, origin_of
from core.docker.images import images_of
from core.model import Image, TaskSpec
from manager.state.store import View


def needed_images(view: View, spec: TaskSpec) -> list[Image]:
    """Return the cluster's images that the task uses, and the cache's copies of its image from a registry."""
    named = (view.named(Image, reference) for reference in images_of(spec))
    origin = origin_of(spec.container.image)
    cached = view.find(Image, "name", cache_name(origin)) if origin else ()
    return [*filter(None, named), *cached]


def last_fetch(view: View, spec: TaskSpec) -> int:
    """Return when (ns) a slow node last received bytes of the task's images; 0 if never. Time limits count from it."""
    return max((image.fetched_at for image in needed_images(view, spec)), default=0)
