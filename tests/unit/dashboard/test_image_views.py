"""What the pages show about the cluster's images."""

from dataclasses import replace

from core.model import Image, NodeState, NodeStatus
from manager.images.findings import of_images
from manager.images.usage import services_by_image, users_by_image
from pyswarm.daemon.wire.explanation import show_finding
from pyswarm.daemon.wire.images import show_image
from tests.support.data.dashboard_data import cluster, with_findings
from tests.support.memory.stored_images import ImageCluster
from tests.unit.dashboard.views import problems, rows, view


def test_images_are_listed_and_missing_copies_are_one_problem():
    stored = ImageCluster("m1 w1")
    for build in (1, 2):
        stored.copied(newest := stored.push(build))
    stored.create(stored.using(newest))
    shown, name = cluster([], [], []), f"web@{stored.image(newest).spec.digest[7:19]}"

    def read() -> None:
        images = reversed(stored.store.all(Image))
        users = users_by_image(stored.store)
        services = services_by_image(stored.store)
        shown.images = {image.id: show_image(stored.store, image, users, services, {}) for image in images}
        with_findings(shown, "/", *map(show_finding, of_images(stored.store)))

    read()
    assert problems(view(shown, "/")) == {}
    stored.put_node(replace(stored.node("w1"), status=NodeStatus(NodeState.DOWN)))
    read()
    row = rows(view(shown, "/images"), "Images")[name]
    assert (row["Size"], row["Copies"]) == ("201 MiB", {"text": "1/2", "tone": "busy"})
    assert (row["Nodes"], row["Used by"]["to"]) == ("host-m1, host-w1 (down)", "/service/web")
    (problem,) = problems(view(shown, "/")).values()
    assert problem["text"].endswith(" has 1 of 2 copies: host-w1 is down")
    assert "1 more lacks copies" in str(problem["reasons"])
