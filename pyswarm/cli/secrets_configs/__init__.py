"""Commands for secrets and configs."""

from pyswarm.cli.parsing.commands import Group


def _group(noun: str) -> Group:
    write, show = "pyswarm.cli.secrets_configs.write", "pyswarm.cli.secrets_configs.show"
    return Group(
        noun,
        {
            "create": (write, f"{noun}_create", f"Create a {noun} from a file or STDIN as content"),
            "inspect": (show, f"{noun}_inspect", f"Display detailed information on one or more {noun}s"),
            "ls": (show, f"{noun}_ls", f"List {noun}s"),
            "rm": (write, f"{noun}_rm", f"Remove one or more {noun}s"),
            "update": (write, f"{noun}_update", f"Change the data or labels of a {noun}"),
        },
        help=f"Manage {noun}s.",
    )


secret = _group("secret")
config = _group("config")
