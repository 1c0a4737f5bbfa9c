"""The flags for canary updates."""

from collections.abc import Callable
from typing import Any, TypeVar

import click

from core.settings.canary import KEYS, PREFIX, parse_setting
from pyswarm.cli.parsing.options import Parsed
from pyswarm.client.connection import Json

F = TypeVar("F", bound=Callable[..., Any])

_FLAGS = {
    "steps": ("percentages", "Give new tasks these shares of the routes' requests, like 10,50; 0,100 is blue-green."),
    "interval": ("duration", "Shortest duration of a canary's step (default 1m)."),
    "max_errors": ("percentage", "Share of a canary's requests that may fail (default 1%)."),
    "promote": ("auto|manual", "With manual, a canary's last step lasts until `service promote` (default auto)."),
}


def canary_flags(command: F) -> F:
    for key, (form, text) in reversed(_FLAGS.items()):
        command = click.option(f"--canary-{key.replace('_', '-')}", type=Parsed(form, _checker(key)), help=text)(
            command
        )
    return command


def change_canary(spec: Json, given: dict[str, Any]) -> None:
    """Write the given flags into the labels of `spec`. Raises click.ClickException."""
    added = {PREFIX + key: value for key in KEYS if (value := given[f"canary_{key}"]) is not None}
    labels = spec.get("Labels") or {}
    if given.get("no_canary"):
        if added:
            raise click.ClickException("--no-canary conflicts with --canary-* options")
        spec["Labels"] = {key: value for key, value in labels.items() if not key.startswith(PREFIX)}
    elif added:
        spec["Labels"] = labels | added


def _checker(key: str) -> Callable[[str], str]:
    def checked(text: str) -> str:
        parse_setting(key, text)
        return text

    return checked
