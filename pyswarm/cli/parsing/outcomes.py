"""Ends the error of a command that an outage has interrupted after its change, with the way to check the result."""

import click

from core.errors import PyswarmError
from pyswarm.cli.parsing.help_pages import command_name
from pyswarm.client.connection import Client
from pyswarm.client.errors import StoppedWaiting, without_retry_advice
from pyswarm.client.failover import Outcome

_CHECKS = {
    **dict.fromkeys(("deploy", "rollback", "restart", "stack deploy", "stack rollback"), "stack releases"),
    **dict.fromkeys(("stack restart", "stack cancel"), "stack releases"),
    **dict.fromkeys(("scale", "stop", "start", "stack stop", "stack start"), "service ls"),
    **dict.fromkeys(("run", "stack run"), "stack ps"),
    **dict.fromkeys(("maintenance on", "maintenance off"), "route ls"),
    **dict.fromkeys(("init", "join", "leave", "update", "restore", "recover", "unlock", "reconnect", "ca"), "info"),
    "join-token": "join-token worker",
    "unlock-key": "unlock-key",
}
"""The command that shows a command's result, if that is not the `ls` or `inspect` of its group."""
_LEADS = {
    Outcome.MADE: "The command has already made a change. To see the result, run",
    Outcome.UNKNOWN: "To see whether the change was made, run",
}


def with_outcome(error: PyswarmError | click.ClickException, ctx: click.Context) -> str:
    """Return the message with the way to check, in place of advice to try again; empty if no change was interrupted."""
    outcome = ctx.obj.interrupted_change if isinstance(ctx.obj, Client) else None
    if outcome is None:
        return ""
    text = without_retry_advice(error.message)
    return text if isinstance(error, StoppedWaiting) else f"{text}\n{_LEADS[outcome]} `pyswarm {_check_for(ctx)}`."


def _check_for(ctx: click.Context) -> str:
    if check := _CHECKS.get(command_name(ctx)):
        return check
    if ctx.parent is None or not isinstance(group := ctx.parent.command, click.Group) or ctx.parent.parent is None:
        return "status"
    verbs = group.list_commands(ctx.parent)
    if ctx.command.name == "update" and {"ls", "inspect"} <= set(verbs):
        return f"{command_name(ctx.parent)} inspect NAME"
    verb = next((verb for verb in ("ls", "inspect", "status") if verb in verbs), "")
    return f"{command_name(ctx.parent)} {verb}" if verb else "status"
