"""The list of the images that the cluster stores."""

from core.docker.images import CLUSTER_REGISTRY
from pyswarm.client.formatting import natural_sort_key, seconds_of, short_image_name
from pyswarm.client.texts.releases import commit_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.figures import show_size
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, age, cell, link, table
from pyswarm.dashboard.views.releases import release_link


def images_page(context: Context) -> View:
    columns: list[Column[api.Image]] = [
        Column("Image", lambda item: image_name(item["Reference"]), _order, is_long=True),
        Column("Deployed by", _release, is_minor=True, is_long=True),
        Column("Tags", lambda item: ", ".join(item["Tags"]), is_minor=True),
        Column("Size", lambda item: show_size(item["Size"]), lambda item: item["Size"], is_number=True),
        Column("Pushed", lambda item: age(seconds_of(item["PushedAt"])), lambda item: item["PushedAt"], is_minor=True),
        Column("Copies", _copies, lambda item: item["Copies"]),
        Column("Nodes", _holders, is_minor=True, is_long=True),
        Column("Used by", _users),
    ]
    rows = sorted(context.cluster.images.values(), key=_order)
    empty = "The cluster stores no images. A stack's builds and project files appear here."
    part = table(context.page, columns, rows, lambda item: item["ID"], title="Images", empty=empty)
    return {"title": "Images", "area": "images", "parts": [part]}


def image_name(image: str) -> str:
    """Return the short name of an image, without the name of the cluster's registry."""
    return short_image_name(image).removeprefix(f"{CLUSTER_REGISTRY}/")


def show_image(cluster: Cluster, image: str) -> Cell:
    """Return the release and the commit of a built image, if they are known. Else return the image's name."""
    releases = (_release(item) for item in cluster.images.values() if item["Reference"] == image)
    return next(releases, "") or image_name(image)


def _release(image: api.Image) -> Cell:
    if "Release" not in image:
        return ""
    release = image["Release"]
    commit = f", commit {commit_of(release)}" if release["Commit"] else ""
    return cell(f"release {release['Number']}{commit}", to=release_link(release))


def _copies(image: api.Image) -> View:
    tone: Tone = "good" if image["Copies"] >= image["WantedCopies"] else "busy" if image["Copies"] else "bad"
    return cell(f"{image['Copies']}/{image['WantedCopies']}", tone=tone)


def _holders(image: api.Image) -> str:
    return ", ".join(
        holder["Hostname"] + ("" if holder["State"] == "complete" else f" ({holder['Error'] or holder['State']})")
        for holder in image["Holders"]
    )


def _users(image: api.Image) -> Cell:
    users = image["UsedBy"]
    services = image["Services"]
    if len(users) == 1 and services:
        return cell(users[0], to=link("service", services[0]))
    return ", ".join(users)


def _order(image: api.Image) -> tuple[tuple[str, int], ...]:
    """The API lists the newest build first, and sorting keeps that order within a name."""
    return natural_sort_key(image["Name"])
