"""Shapes of teams, users, logins and the gateway."""

from typing import NotRequired, TypedDict

from pyswarm.common.api.base import Labels, Meta

Quota = TypedDict("Quota", {"Tasks": int, "NanoCPUs": int, "MemoryBytes": int, "ImageBytes": int, "Objects": int})
TaskLimits = TypedDict("TaskLimits", {"NanoCPUs": int, "MemoryBytes": int, "Pids": int, "LogBytes": int})


class TeamSpec(TypedDict):
    Name: str
    Labels: Labels
    Stacks: list[str]
    Domains: list[str]
    Ports: list[str]
    Constraints: list[str]
    Allow: list[str]
    Quota: Quota
    Limits: TaskLimits


class Team(Meta):
    Spec: TeamSpec


class TeamUsage(TypedDict):
    Usage: Quota
    VolumeBytes: int
    Objects: dict[str, list[str]]
    Violations: list[str]


class TeamDetails(Team, TeamUsage):
    pass


class PolicyRefusal(TypedDict):
    Type: str
    Name: str
    Message: str
    Flag: str
    CanGiveRoot: bool


class PolicyReview(TypedDict):
    Team: str
    Refusals: list[PolicyRefusal]
    DefaultLimits: dict[str, TaskLimits]


class UserSpec(TypedDict):
    Name: str
    Labels: Labels
    Grants: list[str]
    Email: str
    Issuer: str
    Claims: Labels
    Account: NotRequired[str]
    Suspended: NotRequired[bool]
    """Whether logins through OIDC wait for an admin, after a restore of the cluster."""


Token = TypedDict("Token", {"ID": str, "CreatedAt": str, "ExpiresAt": str, "Device": str, "Invitation": bool})


class User(Meta):
    Spec: UserSpec
    Tokens: list[Token]


IssuedToken = TypedDict("IssuedToken", {"Link": str, "ExpiresAt": str})
TeamRole = TypedDict("TeamRole", {"Name": str, "Role": str, "Stacks": list[str]})


class Login(TypedDict):
    User: str
    Admin: bool
    Teams: list[TeamRole]
    TokenID: str
    ExpiresAt: str
    Managers: list[str]
    Greeting: NotRequired[dict[str, str]]
    """The headers of a ping, so that the command need not send one."""
    """That of the daemon, as in the response to a ping."""
    Token: NotRequired[str]
    LostRights: NotRequired[str]
    """Why this manager has closed connections with the token in the last minute."""


class Gateway(TypedDict):
    Host: str
    Port: int
    OIDCIssuer: str
    OIDCClientID: str
    HasTerminal: bool
    Link: str


Provider = TypedDict("Provider", {"AuthorizationEndpoint": str, "ClientID": str, "RedirectURI": str})
