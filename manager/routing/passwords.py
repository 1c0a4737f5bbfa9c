"""Reads and checks the secrets with the passwords of routes."""

from collections.abc import Iterable
from contextlib import suppress

from core.errors import InvalidArgument
from core.model import Service
from core.model.routes import Route
from core.settings.passwords import parse_users
from core.settings.service import settings_of
from core.text import decode
from manager.state.store import View


def password_lines(view: View, name: str, data: bytes | None = None) -> str:
    """Return the htpasswd lines in the newest version of a secret, or in its new `data`. Raise InvalidArgument."""
    if (secret := view.secret_by_name(name)) is None:
        raise InvalidArgument(
            f"secret {name} of a route's password not found: create it with "
            f"`htpasswd -nB USER | pyswarm secret create {name} -`"
        )
    # A comment may have any encoding.
    text = decode(secret.spec.data if data is None else data, errors="replace")
    try:
        users = parse_users(text)
    except InvalidArgument as error:
        raise InvalidArgument(f"secret {name} cannot be a route's password: {error.message}") from None
    return "\n".join(map(":".join, users.items()))


def valid_passwords(view: View, routes: Iterable[Route]) -> dict[str, str]:
    """Return `RoutedService.passwords`, without the secrets that are missing or invalid."""
    found = {}
    for name in {route.password for route in routes if route.password}:
        with suppress(InvalidArgument):
            found[name] = password_lines(view, name)
    return found


def protected_by(view: View, name: str) -> list[tuple[Service, Route]]:
    """Return the routes whose password is in the secret, with their services."""
    routes = ((service, route) for service in view.services() for route in settings_of(service.spec).routes)
    return [(service, route) for service, route in routes if route.password.lower() == name.lower()]
