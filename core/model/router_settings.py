"""The settings and the keys of the router, which serves the services' routes (docs/reference/routes.md)."""

from dataclasses import dataclass, field

from core.model.meta import Meta
from core.model.routes import Maintenance


@dataclass(frozen=True, slots=True)
class AcmeSettings:
    directory: str = ""
    """The URL of the authority's directory; empty for Let's Encrypt."""
    email: str = ""
    accepted_directory: str = ""
    """The directory whose terms the user has accepted; empty without consent."""
    ca: str = ""
    """The roots (PEM) that verify the directory's server; empty for the host's roots."""
    eab_key_id: str = ""
    eab_secret: str = ""
    """The name of the secret with the HMAC key of the external account binding."""
    skip_dns_check: bool = False
    dns_image: str = ""
    """The image of the job that publishes DNS-01 records."""
    dns_command: tuple[str, ...] = ()
    dns_secrets: tuple[str, ...] = ()
    """Names of secrets."""
    dns_env: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    """Host names and patterns that use DNS-01, although they are no wildcards."""
    resolvers: tuple[str, ...] = ()
    """The DNS servers for the checks before an order; empty for those of the leader's host."""
    public_addresses: tuple[str, ...] = ()
    """Addresses that lead to the cluster, although the leader cannot reach them."""


@dataclass(frozen=True, slots=True)
class RouterSpec:
    http_port: int = 80
    https_port: int = 443
    tls: bool = True
    """False if another proxy terminates TLS. The router then publishes only `http_port`, and has no certificates."""
    trusted_proxies: tuple[str, ...] = ()
    """The CIDRs of clients whose `X-Forwarded-*` headers count."""
    image: str = ""
    """Empty for `Router.default_image`."""
    replicas: int = 0
    """0 for a number that depends on the number of managers."""
    is_global: bool = False
    acme: AcmeSettings = field(default_factory=AcmeSettings)
    access_log: bool = False
    """Whether the router's tasks print a line for each request."""
    proxy_protocol_from: tuple[str, ...] = ()
    """The CIDRs of the load balancers, whose connections must begin with a header of the PROXY protocol."""
    skips_nodes: bool = False
    """Whether those networks leave out the nodes. A stored list without this may mean a node, so it stays."""


@dataclass(frozen=True, slots=True)
class AcmeAccount:
    directory: str = ""
    key: bytes = field(default=b"", repr=False)
    """PEM."""
    url: str = ""
    thumbprint: str = ""
    email: str = ""
    terms_url: str = ""


@dataclass(frozen=True, slots=True)
class Router:
    """The router's settings and keys. A cluster has at most one such object, and keeps it after the last route."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: RouterSpec = field(default_factory=RouterSpec)
    acme_account: AcmeAccount | None = None
    default_image: str = ""
    """The reference of the image that a leader has made from its host's HAProxy."""
    image_error: str = ""
    """Why the leader's last attempt to make a missing image has failed."""
    maintenance: tuple[Maintenance, ...] = ()
