"""The page of API routes, from the daemon's table of routes and the docstrings of the handlers."""

from collections.abc import Iterable, Iterator
from inspect import getdoc

from pyswarm.daemon.access.app import OWN_ROUTES
from pyswarm.daemon.access.roles import ROLES
from pyswarm.daemon.api.endpoints import DISCOVERY_ROUTES, NOUNS, ROUTES
from pyswarm.daemon.api.start_endpoints import Route
from scripts.reference.markdown import code, escaped, table

_INTRO = """# API

The daemon serves HTTP on the [socket](docker-clients.md) `/run/pyswarm/pyswarm.sock`:

    curl --unix-socket /run/pyswarm/pyswarm.sock http://localhost/pyswarm/services/web/findings

Every path also works after a version, such as `/v1.47/services`. `{ref}` is an object's name or id. Bodies are JSON
unless a route says otherwise, and an error has the form `{"message": "..."}`. Calls about the cluster work only on
managers.

An error of the cluster or of the node has its kind in the header `Pyswarm-Error-Code`, such as `not-found`,
`invalid-argument`, `unavailable` or `out-of-sequence`. If a check of several services refuses one of them, its name may
be in `Pyswarm-Error-Service`. If a registry refuses the lookup of an image, the code is `image-missing` or
`image-denied`."""
_NOTES = {"POST /pyswarm/backup-targets/create": "The spec has a `Name`, a `URL`, a `Secret` by name, and `Labels`."}
"""Additions to the docstrings of handlers that serve several kinds of objects."""


def blocks() -> Iterator[str]:
    own = [route for route in ROUTES if route[1].startswith("/pyswarm/")]
    yield _INTRO
    yield "## Docker's routes"
    yield (
        "pyswarm serves these routes itself. Parameters and responses are those of the "
        "[Docker Engine API](https://docs.docker.com/reference/api/engine/), with a few "
        "[differences](docker-differences.md)."
    )
    yield _by_noun(route for route in ROUTES if route not in own)
    yield (
        f"It proxies all other paths that begin with {code(*(f'/{noun}' for noun in NOUNS))} to the node's Docker "
        "Engine. On a manager, calls about the container of a task on another node, such as `exec`, go to that node's "
        "engine. Any other path gets the status 404."
    )
    yield (
        "`Swarm` in `/info` also has `JoinProgress` while a manager receives the cluster's state, and "
        "`HasSeveralAddresses` outside a cluster, if `init` needs `--advertise-addr`. During `pyswarm migrate move`, "
        "a node has `PortTakeovers`: one port of each service, and whether Swarm has freed the service's ports."
    )
    yield "## Roles"
    yield "Through the [gateway](access.md), each route needs at least this role. All other routes are for admins."
    roles = sorted(set(ROLES.values()))
    yield table(
        ("role", "routes"), [(str(role), code(*sorted(key for key in ROLES if ROLES[key] is role))) for role in roles]
    )
    yield "Each user of the gateway also has these:"
    yield table(("route", "meaning"), [(code(f"{m} {path}"), getdoc(handler) or "") for m, path, handler in OWN_ROUTES])
    yield "## The discovery socket"
    yield "`/run/pyswarm/discovery.sock` serves only these routes, and omits confidential fields."
    yield _by_noun(DISCOVERY_ROUTES)
    yield "## pyswarm's own routes"
    described: dict[str, list[str]] = {}
    for method, path, handler in own:
        text = getdoc(handler)
        assert text, f"the handler of {method} {path} needs a docstring"
        described.setdefault(text, []).append(f"{method} {path}")
    for text, (first, *others) in described.items():
        yield f"### {code(first)}"
        if others:
            yield f"Also {code(*others)}."
        yield from (part if part.startswith("- ") else escaped(part) for part in text.split("\n\n"))
        if first in _NOTES:
            yield _NOTES[first]


def _by_noun(routes: Iterable[Route]) -> str:
    found: dict[str, list[str]] = {}
    for method, path, _ in routes:
        found.setdefault(path.split("/")[1], []).append(f"{method} {path}")
    return table(("resource", "routes"), [(noun.lstrip("_"), code(*calls)) for noun, calls in sorted(found.items())])
