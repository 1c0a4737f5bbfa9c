"""X-Registry-Auth: the credentials with which nodes pull a service's image. API responses must not contain them."""

from aiohttp import web

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Service, ServiceSpec
from manager.rules.logins import login_of, with_login
from manager.rules.teams import keeps_credentials
from manager.transactions.logins import changes_no_setting
from pyswarm.daemon.http.request import node_of
from pyswarm.daemon.wire.registry_auth import HEADER, checked_credentials, has_login


def with_credentials(spec: ServiceSpec, request: web.Request, current: Service | None = None) -> ServiceSpec:
    """Return `spec` with the credentials in `request`.

    If `request` has no credentials, use the stored credentials of `current`, the service to update, if
    `keeps_credentials` allows it.

    Raises InvalidArgument for a malformed request, and FailedPrecondition if the request selects a previous spec that
    does not exist.
    """
    source = request.query.get("registryAuthFrom", "")
    if source not in ("", "spec", "previous-spec"):
        raise InvalidArgument(f"invalid registryAuthFrom {source!r}: use spec or previous-spec")
    credentials = checked_credentials(request.headers.get(HEADER, ""))
    if not credentials and current is not None:
        former = current.previous_spec if source == "previous-spec" else current.spec
        if former is None:
            raise FailedPrecondition("service does not have a previous spec")
        if keeps_credentials(node_of(request).view(), spec, former):
            credentials = login_of(former)
    return spec if credentials == login_of(spec) else with_login(spec, credentials)


def login_warnings(request: web.Request, current: Service) -> list[str]:
    """Return a warning if the request replaces the service's login by none, as a timer of the wrong user would."""
    login = request.headers.get(HEADER, "")
    if not login or has_login(login) or not has_login(login_of(current.spec)):
        return []
    return [
        f"this client has no login for the image's registry, so {current.spec.name} has lost its stored one: if the "
        "image is private, run `docker login` as this user, and repeat the command"
    ]


def only_repeats_login(spec: ServiceSpec, request: web.Request, current: Service) -> bool:
    """Return whether the request has the stored login and the stored settings.

    The leader could not tell it from an update without a login, which resumes a paused update or runs a job again.
    """
    login = request.headers.get(HEADER, "")
    return bool(login) and login == login_of(current.spec) and changes_no_setting(spec, current)
