"""Teams, users and the gateway. Times are nanoseconds since the epoch; sizes are bytes."""

from dataclasses import dataclass, field

from core.model.meta import Meta


@dataclass(frozen=True, slots=True)
class Quota:
    """The most that all stacks of a team may have together. 0 is unlimited."""

    tasks: int = 0
    nano_cpus: int = 0
    memory_bytes: int = 0
    image_bytes: int = 0
    objects: int = 0


@dataclass(frozen=True, slots=True)
class TaskLimits:
    """The limits of a team's tasks whose specs have none. 0 is unlimited."""

    nano_cpus: int = 0
    memory_bytes: int = 0
    pids: int = 0
    log_bytes: int = 0


@dataclass(frozen=True, slots=True)
class TeamSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    stacks: tuple[str, ...] = ()
    """The names of the team's stacks. A name may end with `*`."""
    domains: tuple[str, ...] = ()
    """The host names of its routes. A name may begin with `*.`."""
    ports: tuple[str, ...] = ()
    """The ports that it may publish, such as `8000-8099`."""
    constraints: tuple[str, ...] = ()
    """Select the nodes for its tasks and volumes."""
    allow: tuple[str, ...] = ()
    """Exceptions from the policy, such as `backup:offsite`."""
    quota: Quota = field(default_factory=Quota)
    limits: TaskLimits = field(default_factory=TaskLimits)


@dataclass(frozen=True, slots=True)
class UserSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    grants: tuple[str, ...] = ()
    """`admin`, `deployer:TEAM` or `viewer:TEAM`."""
    email: str = ""
    """By this address, the gateway's OIDC provider names a person."""
    issuer: str = ""
    """The OIDC issuer of a CI system."""
    claims: frozendict[str, str] = frozendict()
    """What the ID tokens of that issuer must have."""
    account: str = ""
    """Names a person instead of `email`: the provider's issuer, a space, and the subject."""
    is_suspended: bool = False
    """Whether logins through OIDC wait for an admin, because the cluster was restored from a backup."""


@dataclass(frozen=True, slots=True)
class Token:
    digest: str = ""
    """The SHA-256 digest (hex) of the token. Its beginning is the token's id."""
    created_at: int = 0
    expires_at: int = 0
    device: str = ""
    is_invitation: bool = False
    """An invitation can only be exchanged for a token, once."""
    parent: str = ""
    """The digest of the token with which this one ends."""


@dataclass(frozen=True, slots=True)
class TokenChange:
    """One atomic change of a user's tokens."""

    user_id: str = ""
    added: Token | None = None
    removed: tuple[str, ...] = ()
    """Digests. The change fails if one of them is missing, so an invitation works once."""
    subject: str = ""
    """The person's OIDC issuer and subject, which the first login stores."""
    id_token: Token | None = None
    """The digest and the expiry of the ID token with which the user logs in. The change fails if it was used."""


@dataclass(frozen=True, slots=True)
class GatewaySpec:
    host: str = ""
    port: int = 0
    oidc_issuer: str = ""
    """The provider through which people log in."""
    oidc_client_id: str = ""
    oidc_client_secret: str = field(default="", repr=False)
    terminal: bytes = field(default=b"", repr=False)
    """The compressed files of the dashboard's terminal."""


@dataclass(frozen=True, slots=True)
class Team:
    """Owns stacks by their names. Its policy binds these stacks, whoever deploys them."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: TeamSpec = field(default_factory=TeamSpec)


@dataclass(frozen=True, slots=True)
class User:
    """A person or a CI system that uses the gateway."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: UserSpec = field(default_factory=UserSpec)
    tokens: tuple[Token, ...] = ()
    subject: str = ""
    """See `TokenChange.subject`."""
    id_tokens: tuple[Token, ...] = ()
    """The ID tokens that were used, and have not expired."""


@dataclass(frozen=True, slots=True)
class Gateway:
    """The settings of the managers' HTTPS port. A cluster has one such object while the gateway is enabled."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: GatewaySpec = field(default_factory=GatewaySpec)
