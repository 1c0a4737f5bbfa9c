"""Commands for the volumes of services, and for backup targets."""

from pyswarm.cli.parsing.commands import Group

_SHOW, _CHANGE, _COPY, _TARGET = (f"pyswarm.cli.volume.{name}" for name in ("show", "change", "copying", "targets"))

volume = Group(
    "volume",
    {
        "adopt": (_CHANGE, "adopt", "Use the data on a node as the volume"),
        "backup": (_COPY, "backup", "Back up a volume now"),
        "backups": (_SHOW, "list_backups", "List the backups of a volume"),
        "create": (_CHANGE, "create", "Explain how services create volumes"),
        "forget": (_CHANGE, "forget", "Let the next task start with an empty volume"),
        "inspect": ("pyswarm.cli.volume.inspect", "inspect", "Display detailed information on one or more volumes"),
        "ls": (_SHOW, "list_volumes", "List volumes"),
        "move": (_COPY, "move", "Move a volume and its tasks to another node"),
        "restore": (_COPY, "restore", "Restore a volume from a backup or its standby copy"),
        "rm": ("pyswarm.cli.volume.remove", "remove", "Delete one or more volumes, or a copy of a volume"),
        "target": (__name__, "target", "Manage the places where backups are stored"),
        "update": (_CHANGE, "update", "Change the placement, backups or standby copy of a volume"),
    },
    help="Manage the volumes of services.",
)

target = Group(
    "target",
    {
        "accept-loss": (_TARGET, "accept_loss", "End the error about snapshots that have vanished"),
        "check": (_TARGET, "check", "Read the backups on a target back"),
        "create": (_TARGET, "create", "Create a backup target"),
        "inspect": (_TARGET, "inspect", "Display detailed information on one or more backup targets"),
        "ls": (_TARGET, "list_targets", "List backup targets"),
        "rm": (_TARGET, "remove", "Remove one or more backup targets"),
        "update": (_TARGET, "update", "Change the minimum retention or the secret of a backup target"),
    },
    help="Manage the places where backups are stored.",
)
