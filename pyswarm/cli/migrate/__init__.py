"""Commands that migrate from a Docker Swarm on the same machines."""

from pyswarm.cli.parsing.commands import Group

migrate = Group(
    "migrate",
    {
        "status": (f"{__name__}.status", "status", "Show in which cluster each service runs"),
    },
    help="Migrate from a Docker Swarm on the same machines.",
)
