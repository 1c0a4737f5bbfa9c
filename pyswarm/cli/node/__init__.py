"""Commands for nodes."""

from pyswarm.cli.parsing.commands import Group

node = Group(
    "node",
    {
        "add": ("pyswarm.cli.cluster.hosts", "add", "Add hosts to the cluster through SSH"),
        "demote": ("pyswarm.cli.node.change", "demote", "Demote one or more managers to worker"),
        "inspect": ("pyswarm.cli.node.inspect", "inspect", "Display detailed information on one or more nodes"),
        "ls": ("pyswarm.cli.node.listing", "list_nodes", "List nodes"),
        "promote": ("pyswarm.cli.node.change", "promote", "Promote one or more nodes to manager"),
        "ps": ("pyswarm.cli.node.listing", "ps", "List the tasks of one or more nodes (default: this node)"),
        "rm": ("pyswarm.cli.node.remove", "remove", "Remove one or more nodes from the cluster"),
        "update": ("pyswarm.cli.node.change", "update", "Update a node"),
        "upgrade": ("pyswarm.cli.node.upgrade", "upgrade", "Upgrade pyswarm on the nodes"),
    },
    help="Manage nodes.",
)
