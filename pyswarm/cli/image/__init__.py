"""Commands for the images that the cluster stores."""

from pyswarm.cli.parsing.commands import Group

_SHOW, _CHANGE = "pyswarm.cli.image.show", "pyswarm.cli.image.change"

image = Group(
    "image",
    {
        "inspect": (_SHOW, "inspect", "Display detailed information on one or more images"),
        "ls": (_SHOW, "list_images", "List images"),
        "prune": (_CHANGE, "prune", "Remove unused images"),
        "push": (_CHANGE, "push", "Store an image of this machine's Docker Engine in the cluster"),
        "rm": (_CHANGE, "remove", "Remove one or more images"),
    },
    help="Manage the images that the cluster stores.",
)
