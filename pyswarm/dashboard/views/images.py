"""The list of the images that the cluster stores."""

from core.docker.images import CLUSTER_REGISTRY, engine_name
from pyswarm.client.formatting import natural_sort_key, seconds_of
from pyswarm.client.older_fields import services_using
from pyswarm.common import api
from pyswarm.dashboard.views.figures import show_size
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, age, cell, link, table


def images_page(context: Context) -> View:
    columns: list[Column[api.Image]] = [
        Column("Image", name_of, _order, is_long=True),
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


def name_of(image: api.Image) -> str:
    """Return the name and the beginning of the digest."""
    return engine_name(image["Reference"]).removeprefix(f"{CLUSTER_REGISTRY}/").replace(":sha-", "@")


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
    services = services_using(image)
    if len(users) == 1 and services:
        return cell(users[0], to=link("service", services[0]))
    return ", ".join(users)


def _order(image: api.Image) -> tuple[tuple[str, int], ...]:
    """The API lists the newest build first, and sorting keeps that order within a name."""
    return natural_sort_key(image["Name"])
