"""Commands for the networks of the cluster and of this node's engine."""

from pyswarm.cli.parsing.commands import Group

network = Group(
    "network",
    {
        "connect": ("pyswarm.cli.network.connect", "connect", "Connect a container to a network"),
        "create": ("pyswarm.cli.network.create", "create", "Create a network"),
        "disconnect": ("pyswarm.cli.network.connect", "disconnect", "Disconnect a container from a network"),
        "inspect": ("pyswarm.cli.network.show", "inspect", "Display detailed information on one or more networks"),
        "ls": ("pyswarm.cli.network.show", "list_networks", "List networks"),
        "prune": ("pyswarm.cli.network.remove", "prune", "Remove all unused networks"),
        "rm": ("pyswarm.cli.network.remove", "remove", "Remove one or more networks"),
    },
    help="Manage networks.",
)
