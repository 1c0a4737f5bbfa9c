"""The router. Its JSON contains no key."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from core.model import AcmeAccount, AcmeSettings, RouterSpec
from manager.routing.image import build_of, default_image
from manager.routing.router_keeper import failed_upgrade, problem_of
from manager.routing.settings import router_of, router_service
from manager.state.store import View
from pyswarm.common import api
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta

_SETTINGS = {
    "HTTPPort": "http_port",
    "HTTPSPort": "https_port",
    "TLS": "tls",
    "TrustedProxies": "trusted_proxies",
    "ProxyProtocolFrom": "proxy_protocol_from",
    "Image": "image",
    "Replicas": "replicas",
    "Global": "is_global",
    "AccessLog": "access_log",
}
_ACME = {
    "Directory": "directory",
    "Email": "email",
    "AcceptedDirectory": "accepted_directory",
    "CA": "ca",
    "EABKeyID": "eab_key_id",
    "EABSecret": "eab_secret",
    "SkipDNSCheck": "skip_dns_check",
    "DNSImage": "dns_image",
    "DNSCommand": "dns_command",
    "DNSSecrets": "dns_secrets",
    "DNSEnv": "dns_env",
    "DNSNames": "dns_names",
    "Resolvers": "resolvers",
    "PublicAddresses": "public_addresses",
}
_READERS: Mapping[type, Any] = {bool: Fields.flag, int: Fields.integer, str: Fields.text, tuple: Fields.texts}


def changed_settings(view: View, fields: Fields) -> RouterSpec:
    """Return the spec with the settings in `fields`. Absent ones stay. Raises InvalidArgument for an unknown key."""
    spec = router_of(view).spec
    if fields.has("ProxyProtocolFrom"):
        spec = replace(spec, skips_nodes=True)
    if (acme := fields.child("ACME")) is not None:
        spec = replace(spec, acme=_changed(spec.acme, _ACME, acme))
    return _changed(spec, _SETTINGS, fields)


def show_router(view: View) -> api.Router:
    router = router_of(view)
    service = router_service(view)
    image = default_image(view)
    return {
        **show_meta(router.id, router.meta),
        "Spec": _shown(router.spec, _SETTINGS) | {"ACME": _shown(router.spec.acme, _ACME)},
        "ServiceID": service.id if service is not None else "",
        "Replicas": service.spec.replicas if service is not None else 0,
        "DefaultImage": {"Reference": router.default_image, "HAProxy": build_of(image).version} if image else None,
        "ACMEAccount": _show_account(router.acme_account) if router.acme_account else None,
        "ProxyProtocolSkipsNodes": router.spec.skips_nodes,
        "IsImageGivenUp": bool(failed_upgrade(view)),
        "Problem": problem_of(view) or failed_upgrade(view),
    }


def _show_account(account: AcmeAccount) -> api.AcmeAccount:
    return {"Directory": account.directory, "URL": account.url, "Email": account.email, "TermsURL": account.terms_url}


def _changed[S: (RouterSpec, AcmeSettings)](settings: S, names: Mapping[str, str], fields: Fields) -> S:
    values = {
        name: _READERS[type(getattr(settings, name))](fields, key) for key, name in names.items() if fields.has(key)
    }
    fields.refuse_others(even_zero=True)
    return replace(settings, **values)


def _shown(settings: object, names: Mapping[str, str]) -> Any:
    """Return the settings under the table's keys. mypy cannot compare these with the shapes, so a test does."""
    values = {key: getattr(settings, name) for key, name in names.items()}
    return {key: list(value) if isinstance(value, tuple) else value for key, value in values.items()}
