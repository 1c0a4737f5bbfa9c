"""Checks the gateway's settings."""

from core.errors import InvalidArgument
from core.model import GatewaySpec
from core.settings.routes import is_wildcard, parse_host
from manager.state.store import View


def check_spec(view: View, spec: GatewaySpec) -> None:
    """Raise InvalidArgument if the gateway cannot have these settings."""
    if parse_host(spec.host) != spec.host or is_wildcard(spec.host):
        raise InvalidArgument("the gateway needs one host name in lower case, such as ops.example.com")
