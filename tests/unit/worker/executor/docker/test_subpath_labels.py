from worker.executor.docker.sidecars import subpath_labels

LABELS = {"io.pyswarm.task": "t", "io.pyswarm.volume.shop_data": "t", "io.pyswarm.volume.blog_data": ""}


def test_labels_from_a_teams_image_name_no_volume() -> None:
    assert subpath_labels({**LABELS, "io.pyswarm.team": "shop"}) == ["io.pyswarm.volume.shop_data"]


def test_containers_of_earlier_versions_keep_their_volumes() -> None:
    assert subpath_labels(LABELS) == ["io.pyswarm.volume.shop_data", "io.pyswarm.volume.blog_data"]
