from worker.executor.docker.sidecars import subpath_volumes

LABELS = {"io.pyswarm.volume.shop_data": "", "io.pyswarm.volume.blog_data": ""}


def test_labels_from_a_teams_image_name_no_volume() -> None:
    assert subpath_volumes({**LABELS, "io.pyswarm.subpath-volumes": "shop_data,"}) == ["shop_data"]
    assert subpath_volumes({**LABELS, "io.pyswarm.subpath-volumes": ""}) == []


def test_other_containers_have_the_volumes_in_their_labels() -> None:
    assert subpath_volumes(LABELS) == ["shop_data", "blog_data"]
