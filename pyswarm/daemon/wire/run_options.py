"""RunOptions: the options of `docker run` that only pyswarm's services have."""

from collections.abc import Callable
from typing import Any

from core.model import Hook, RunOptions
from core.run_options import OPTIONS, Kind
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import Json, omit_zero

_READERS: dict[Kind, Callable[[Fields, str], Any]] = {
    Kind.FLAG: Fields.flag,
    Kind.NUMBER: Fields.integer,
    Kind.SIZE: lambda fields, key: fields.integer(key, low=-1),
    Kind.TEXT: Fields.text,
    Kind.TEXTS: Fields.texts,
    Kind.HOOKS: lambda fields, key: tuple(map(_read_hook, fields.children(key))),
}


def read_run_options(fields: Fields | None) -> RunOptions | None:
    """Return None if no option is set, so that nodes of earlier versions can run the tasks."""
    if fields is None:
        return None
    options = RunOptions(**{option.name: _READERS[option.kind](fields, option.field) for option in OPTIONS})
    fields.refuse_others()
    return None if options == RunOptions() else options


def show_run_options(options: RunOptions) -> Json:
    return omit_zero(**{option.field: _shown(getattr(options, option.name)) for option in OPTIONS})


def _read_hook(fields: Fields) -> Hook:
    hook = Hook(
        command=fields.texts("Command"),
        user=fields.text("User"),
        dir=fields.text("Dir"),
        env=fields.texts("Env"),
        privileged=fields.flag("Privileged"),
    )
    fields.refuse_others()
    return hook


def _shown(value: object) -> object:
    if isinstance(value, Hook):
        return omit_zero(
            Command=list(value.command),
            User=value.user,
            Dir=value.dir,
            Env=list(value.env),
            Privileged=value.privileged,
        )
    return list(map(_shown, value)) if isinstance(value, tuple) else value
