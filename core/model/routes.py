"""Routes: the host names and paths under which services answer. core/settings/routes.py reads them from labels."""

from dataclasses import dataclass

from core.clock import SECOND

DEFAULT_HOLD = 30 * SECOND


@dataclass(frozen=True, slots=True)
class Route:
    host: str = ""
    """In lower case and ASCII, without a final dot. A leading `*.` stands for exactly one label."""
    path: str = "/"
    """A prefix of whole segments. Only the root ends with a slash. The longest matching prefix wins."""
    port: int = 0
    """The port in the tasks."""
    tls: str = "auto"
    """`auto`, `internal`, `off` or `secret:NAME`. See `core.settings.routes.tls_of`."""
    protocol: str = "http"
    """What the router speaks to the tasks: `http`, `https`, or `h2c` for HTTP/2 without TLS, as gRPC needs it."""
    sticky: bool = False
    redirects: tuple[str, ...] = ()
    """Other host names, whose requests are all redirected to `host`."""
    allow: tuple[str, ...] = ()
    """The networks of the accepted clients, in CIDR notation. If empty, all clients are accepted."""
    idempotent: bool = False
    """Whether requests with any method may be repeated. Then they all reuse the connections to the tasks."""
    password: str = ""
    """The name of the secret with the htpasswd lines of the accepted users. If empty, no password is needed."""
    check: str = ""
    """The path that shows whether a new task is ready. If empty, `path` is requested."""
    strip: bool = False
    """Whether tasks get a request's path without `path`, which is then in the header X-Forwarded-Prefix."""
    headers: tuple[str, ...] = ()
    """Lines `NAME: VALUE` that replace the headers of responses. An empty value only removes."""
    compress: bool = False
    page: str = ""
    """The name of the config with the page for maintenance, and for the time without a task."""
    hold: int = DEFAULT_HOLD
    """How long (ns) a request may wait between a planned stop of the last task and its successor; 0 for no wait."""
    rate: str = ""
    """The most requests of one client on one router, such as `20/m`. If empty, there is no limit."""

    @property
    def key(self) -> str:
        """Host and path, such as `shop.example.com/api`. Unique in the cluster."""
        return self.host + self.path

    @property
    def hosts(self) -> tuple[str, ...]:
        """All host names for which the route needs ownership and certificates."""
        return (self.host, *self.redirects)

    @property
    def secrets(self) -> tuple[str, ...]:
        """The names of the one or two secrets that hold the route's own certificate and its key."""
        return tuple(self.tls.removeprefix("secret:").split("+")) if self.tls.startswith("secret:") else ()

    @property
    def all_secrets(self) -> tuple[str, ...]:
        """The names of the secrets for the certificate and for the password."""
        return (*self.secrets, self.password) if self.password else self.secrets


@dataclass(frozen=True, slots=True)
class Maintenance:
    """The routes of a stack respond with the status 503, except to the clients in `allow`."""

    stack: str = ""
    allow: tuple[str, ...] = ()
    """Networks in CIDR notation."""
    by: str = ""
    started_at: int = 0
    """Nanoseconds since the epoch."""
