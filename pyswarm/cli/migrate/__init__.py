"""Commands that migrate from a Docker Swarm on the same machines."""

from pyswarm.cli.parsing.commands import Group

migrate = Group(
    "migrate",
    {
        "plan": (f"{__name__}.copy", "plan", "Show what carries over from Swarm, and what does not"),
        "copy": (f"{__name__}.copy", "copy", "Copy Swarm's objects, without starting a task"),
        "finish": (f"{__name__}.finish", "finish", "End Docker Swarm on all nodes"),
        "status": (f"{__name__}.status", "status", "Show in which cluster each service runs"),
        "move": (f"{__name__}.move", "move", "Start stacks in pyswarm, hand over their ports, and stop them in Swarm"),
        "back": (f"{__name__}.move", "back", "Return moved stacks to Swarm, with their present data"),
    },
    help="Migrate from a Docker Swarm on the same machines.",
)
