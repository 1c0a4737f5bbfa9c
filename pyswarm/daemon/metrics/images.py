"""The metrics of the cluster's images, which each manager exports. All builds of a name share one sample."""

from collections import defaultdict
from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.model import Image
from manager.images.catalog import stored_size
from manager.images.holders import copies_of, wanted_copies
from manager.state.store import View

_HELP = {
    "builds": "Stored builds with this name",
    "size_bytes": "Size of one copy of these builds; a blob that they share counts once",
    "copies": "Complete copies on nodes that are up, of the build with the fewest",
    "copies_wanted": "Copies that each build should have",
}


def image_metrics(view: View) -> Iterator[Metric]:
    by_name: dict[str, list[Image]] = defaultdict(list)
    for image in view.all(Image):
        if image.pushed_at:
            by_name[image.spec.name].append(image)
    families = [GaugeMetricFamily(f"swarm_image_{name}", text, labels=["image"]) for name, text in _HELP.items()]
    for name, builds in by_name.items():
        wanted = wanted_copies(view, builds[0])
        values = len(builds), stored_size(builds), min(len(copies_of(view, build)) for build in builds), wanted
        for family, value in zip(families, values, strict=True):
            family.add_metric([name], value)
    yield from families
