"""Refuses changes of routes and secrets that would leave a host without a valid own certificate."""

from collections.abc import Iterable, Mapping

from core.errors import InvalidArgument
from core.model import Secret, Service
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.routes import SECRET
from core.settings.service import settings_of
from manager.routing.certificates.own import Bundle, Mismatch, check_chain, check_half, read_bundle
from manager.routing.passwords import password_lines, protected_by
from manager.state.store import View, lookup

_NO_FILES: Mapping[str, bytes] = frozendict()


def bundle_of(view: View, tls: str, files: Mapping[str, bytes] = _NO_FILES) -> Bundle:
    """Return the certificate in the secrets of a `tls` value. Raise InvalidArgument.

    `files` maps names of secrets, in lower case, to data that takes the place of the stored data.
    """
    contents = []
    for name in tls.removeprefix(SECRET).split("+"):
        if name.lower() in files:
            contents.append(files[name.lower()])
        elif secret := view.secret_by_name(name):
            contents.append(secret.spec.data)
        else:
            raise InvalidArgument(
                f"secret {name} of a route's certificate not found: create it with `pyswarm secret create {name} FILE`"
            )
    return read_bundle(tls, contents)


def check_own_certificates(view: View, routes: Iterable[Route], now: int) -> None:
    """Raise InvalidArgument unless the own certificates of `routes` are valid for their hosts."""
    for tls, hosts in _hosts_by_tls(routes).items():
        check_chain(tls, bundle_of(view, tls).chain, hosts, now)


def check_new_version(view: View, ref: str, data: bytes, now: int, is_deployment: bool) -> None:
    """Raise InvalidArgument unless new `data` is valid for the routes that use the secret `ref`.

    Two secrets cannot change at once, so one of them may stop matching the other. A deployment also changes the routes
    of the secret's stack, and has checked the new ones.
    """
    secret = lookup(view, Secret, ref)
    if view.secret_by_name(secret.spec.name) == secret and secret.spec.data == data:
        return
    name, stack = secret.spec.name.lower(), secret.spec.labels.get(STACK) if is_deployment else None
    if protected_by(view, name):
        password_lines(view, secret.spec.name, data)
    uses = uses_of(view, [name])
    kept = _hosts_by_tls(route for service, route in uses if not stack or service.spec.labels.get(STACK) != stack)
    for tls, is_pair in {route.tls: len(route.secrets) > 1 for _, route in uses}.items():
        hosts = kept.get(tls, ())
        try:
            check_chain(tls, bundle_of(view, tls, {name: data}).chain, hosts, now)
        except Mismatch:
            if not is_pair:
                raise
            check_half(tls, data, hosts, now)


def uses_of(view: View, secret_names: Iterable[str]) -> list[tuple[Service, Route]]:
    """Return the routes whose certificate or key is in one of the secrets, with their services."""
    names = {name.lower() for name in secret_names}
    return [
        (service, route)
        for service in view.services()
        for route in settings_of(service.spec).routes
        if not names.isdisjoint(map(str.lower, route.secrets))
    ]


def _hosts_by_tls(routes: Iterable[Route]) -> dict[str, list[str]]:
    hosts: dict[str, list[str]] = {}
    for route in routes:
        if route.secrets:
            hosts.setdefault(route.tls, []).extend(route.hosts)
    return hosts
