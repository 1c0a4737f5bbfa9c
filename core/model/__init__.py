"""The data model, as frozen dataclasses.

The module `spec` has the requested state, and `status` the observed state. Each kind of stored object is in the module
of its subject, and `objects` lists them all. Their times are nanoseconds since the epoch; 0 means none.

`exports` has the names of this package. It is imported at the first use of one, because creating all dataclasses takes
a quarter of a command's time. So code that commands, the relay or the gateway load imports single modules, or uses
`model.Name` inside functions.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from core.model.exports import *  # noqa: F403
else:

    def __getattr__(name: str) -> object:
        import core.model.exports as exports

        globals().update({key: getattr(exports, key) for key in exports.__all__})
        if name not in globals():
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return globals()[name]
