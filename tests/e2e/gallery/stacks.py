"""The gallery's stacks, and the bugs that their applications can get. The files are in `project/`."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

MISSING_MODULE = "cannot find the module coupons"
CORRUPT_INDEX = "the search index is corrupt"


class Bug(Enum):
    CRASH = auto()
    """The server ends before it listens, and prints MISSING_MODULE."""
    LATE_CRASH = auto()
    """The server ends after it has listened for 10 s, and prints CORRUPT_INDEX."""
    ERRORS = auto()
    """The server responds with 500. Behind a route, `/` still works."""


class Edit(NamedTuple):
    file: str
    text: str
    replaces: str = ""
    """The text that goes away. If it is empty, `text` is appended."""


class Stack(NamedTuple):
    name: str
    """Its compose file is `project/NAME.yaml`."""
    application: str
    """The folder with the code that changes."""
    bugs: Mapping[Bug, Edit]
    serving: tuple[str, ...]
    """The services through which requests pass. The first is the one that gets renamed."""
    has_route: bool = True
    has_assets_behind_proxy: bool = False
    """Whether the assets come through a proxy that changes only in a rename."""


def _node_bugs(failing_paths: str) -> dict[Bug, Edit]:
    return {
        Bug.CRASH: Edit("server.js", f'throw new Error("{MISSING_MODULE}");'),
        Bug.LATE_CRASH: Edit("server.js", f'setTimeout(() => {{ throw new Error("{CORRUPT_INDEX}"); }}, 10000);'),
        Bug.ERRORS: Edit("server.js", f"for (const path of {failing_paths}) pages[path] = () => coupons;"),
    }


_PHP_BUGS = {
    Bug.CRASH: Edit("start.sh", f"echo {MISSING_MODULE} >&2; exit 1; exec", replaces="exec"),
    Bug.LATE_CRASH: Edit("start.sh", f"crash() {{ $@ & sleep 10; echo {CORRUPT_INDEX}; exit 9; }}; crash", "exec"),
    Bug.ERRORS: Edit("bootstrap.php", 'if ($path != "/") coupons();'),
}
_TIMER = f"__import__('threading').Timer(10, lambda: (print('{CORRUPT_INDEX}'), __import__('os')._exit(9))).start()"
_DJANGO_BUGS = {
    Bug.CRASH: Edit("gunicorn.conf.py", f"raise ImportError('{MISSING_MODULE}')"),
    Bug.LATE_CRASH: Edit("gunicorn.conf.py", f"def when_ready(server): {_TIMER}"),
    Bug.ERRORS: Edit("shop.py", "urlpatterns[1:] = [path('<path:rest>', lambda request, rest: coupons)]"),
}
_UVICORN_BUGS = {
    Bug.CRASH: Edit("api.py", f"raise ImportError('{MISSING_MODULE}')"),
    Bug.LATE_CRASH: Edit("api.py", _TIMER),
    Bug.ERRORS: Edit("api.py", "pages |= {path: lambda query: coupons for path in pages if path != '/'}"),
}

STACKS = (
    Stack(
        "node",
        "node",
        _node_bugs("Object.keys(pages).slice(1)"),
        serving=("backend", "proxy"),
        has_assets_behind_proxy=True,
    ),
    Stack("php", "php", _PHP_BUGS, serving=("proxy", "fpm")),
    Stack("django", "django", _DJANGO_BUGS, serving=("web", "worker")),
    Stack("pool", "uvicorn", _UVICORN_BUGS, serving=("backend", "frontend")),
    Stack("ports", "node", _node_bugs("Object.keys(pages)"), serving=("web",), has_route=False),
)
