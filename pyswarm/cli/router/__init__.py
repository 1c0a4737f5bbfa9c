"""Commands for the router, which serves the routes of services."""

from pyswarm.cli.parsing.commands import Group

router = Group(
    "router",
    {
        "inspect": ("pyswarm.cli.router.inspect", "inspect", "Display the router's settings"),
        "update": ("pyswarm.cli.router.update", "update", "Change the router's settings"),
    },
    help="Manage the router, which serves the routes of services.",
)
