"""The shapes of the API's JSON, as TypedDicts for the daemon and its clients: `api.Service`, `api.Task` and so on.

A key is optional if the daemon omits it, if Docker lacks it, or if a command that an upgrade needs reads it from
an older daemon. Times are texts in the form of RFC 3339, durations are nanoseconds, and sizes are bytes.

Only mypy reads the modules of this package, through `__init__.pyi`, because creating their classes would slow down each
command. At run time every shape is `dict`, which is also what the call of a TypedDict returns.
"""


def __getattr__(name: str) -> type:
    if not name[0].isupper():  # the import system looks up submodules and names such as `__all__`
        raise AttributeError(name)
    return dict
