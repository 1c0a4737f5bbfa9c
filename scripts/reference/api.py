"""The page of API routes, from the daemon's table of routes and the docstrings of the handlers."""

from collections.abc import Iterable, Iterator
from inspect import getdoc

from pyswarm.daemon.access.app import OWN_ROUTES
from pyswarm.daemon.access.roles import ROLES
from pyswarm.daemon.api.endpoints import NOUNS, ROUTES
from pyswarm.daemon.api.start_endpoints import Route
from scripts.reference.markdown import code, escaped

_INTRO = """# API

The daemon serves HTTP on the [socket](docker-clients.md) `/run/pyswarm/pyswarm.sock`:

    curl --unix-socket /run/pyswarm/pyswarm.sock http://localhost/pyswarm/services/web/findings

Every path also works after a version, such as `/v1.47/services`. `{ref}` is an object's name or id. Bodies are JSON
unless a route says otherwise, and an error has the form `{"message": "..."}`. Calls about the cluster work only on
managers.

An error of the cluster or of the node has its kind in the header `Pyswarm-Error-Code`, such as `not-found`,
`invalid-argument`, `unavailable` or `out-of-sequence`. If a check of several services refuses one of them, its name may
be in `Pyswarm-Error-Service`. If a registry refuses the lookup of an image, the code is `image-missing`,
`image-denied` or `image-rate-limited`. With the header `Retry-After`, the request has changed nothing, because
there is no leader.

Requests to `/services/create` with the same body and the same header `Idempotency-Key` create only one service.

Docker's routes ignore keys that do not exist in its API. Every accepted update raises the object's version.
`POST /swarm/update` replaces the cluster's whole spec: omitted settings get their defaults, except
`CAConfig.ForceRotate` and pyswarm's own settings. An empty body changes no setting."""
_ROLES = """## Roles

Through the [gateway](access.md), a route needs at least the role in parentheses. Routes without one are
for admins."""
_NOTES = {"POST /pyswarm/backup-targets/create": "A target has a `Name`, a `URL`, a `Secret` by name, and `Labels`."}
"""Additions to the docstrings of handlers that serve several kinds of objects."""


def blocks() -> Iterator[str]:
    served = [f"{method} {path}" for method, path, _ in ROUTES]
    yield _INTRO
    yield _ROLES
    yield "## Docker's routes"
    yield (
        "pyswarm serves these routes itself. Parameters and responses are those of the "
        "[Docker Engine API](https://docs.docker.com/reference/api/engine/), with a few "
        "[differences](docker-differences.md)."
    )
    yield "\n".join(f"- {calls}" for calls in _by_role(sorted(call for call in served if " /pyswarm/" not in call)))
    yield (
        f"It proxies all other paths that begin with {code(*(f'/{noun}' for noun in NOUNS))} to the node's Docker "
        "Engine. On a manager, calls about the container of a task on another node, such as `exec`, go to that node's "
        "engine. Any other path gets the status 404. For a team's tasks, the gateway allows "
        f"{'; '.join(_by_role(sorted(ROLES.keys() - set(served))))}."
    )
    yield (
        "`Swarm` in `/info` also has `JoinProgress` while a manager receives the cluster's state. Outside a cluster, "
        "it has `HasSeveralAddresses` if `init` needs `--advertise-addr`. "
        "`HasDockerSwarm` is present "
        "if the node's engine is part of a Docker Swarm. During `pyswarm migrate move`, "
        "a node has `PortTakeovers`: one port of each service, and whether Swarm has freed the service's ports. "
        "A node behind a NAT has `NatAddress`, and a new one `AwaitsHandshake` until its tunnel works. `/swarm/join` "
        "waits for that and fails without it, unless the query has `detach=1`. `/swarm/init` encrypts the networks "
        "unless its `Spec` has `EncryptNetworks: false`. An update of `/swarm` with this key begins or declines the "
        "[conversion](encryption.md#encrypt-a-running-cluster), and `/swarm` has `NetworkConversion` until it has "
        "succeeded: its `Stage` is `checking`, `switching`, `closing`, or `failed` while an `Error` blocks it."
    )
    yield "## pyswarm's own routes"
    resources: dict[str, list[str]] = {}
    for calls, text in _described(route for route in ROUTES if route[1].startswith("/pyswarm/")):
        names = sorted({call.split("/")[2] for call in calls})
        resources.setdefault(", ".join(names), []).append(text)
    for resource, texts in sorted(resources.items()):
        yield f"### {resource}"
        yield from texts
    yield "## For every user of the gateway"
    yield from (text for _, text in _described(OWN_ROUTES))


def _described(routes: Iterable[Route]) -> Iterator[tuple[list[str], str]]:
    """Yield the routes that share a docstring, and their description."""
    found: dict[str, list[str]] = {}
    for method, path, handler in routes:
        text = getdoc(handler)
        assert text, f"the handler of {method} {path} needs a docstring"
        found.setdefault(text, []).append(f"{method} {path}")
    for text, calls in found.items():
        parts = [*text.split("\n\n"), *(_NOTES[call] for call in calls if call in _NOTES)]
        body = "".join(f"\n\n{part}" if part.startswith("- ") else f" {escaped(part)}" for part in parts)
        yield calls, f"**{'; '.join(_by_role(calls))}**:{body}"


def _by_role(calls: Iterable[str]) -> list[str]:
    found: dict[str, list[str]] = {}
    for call in calls:
        found.setdefault(f" ({ROLES[call]})" if call in ROLES else "", []).append(call)
    return [code(*found[role]) + role for role in sorted(found, reverse=True)]
