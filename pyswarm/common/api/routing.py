"""Routes, the router and certificates."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

from pyswarm.common.api.base import Meta
from pyswarm.common.api.monitoring import Finding

ServedCertificate = TypedDict("ServedCertificate", {"Issuer": str, "NotAfter": str})


class Route(TypedDict):
    Key: str
    URL: str
    Host: str
    Path: str
    Port: int
    TLS: str
    Protocol: str
    Sticky: bool
    Redirects: Sequence[str]
    Allow: Sequence[str]
    Idempotent: bool
    Password: NotRequired[str]
    Check: NotRequired[str]
    Strip: NotRequired[bool]
    Headers: NotRequired[Sequence[str]]
    Compress: NotRequired[bool]
    Page: NotRequired[str]
    Hold: int
    Rate: NotRequired[str]
    ServiceID: str
    ServiceName: str
    Stack: str
    Certificate: NotRequired[ServedCertificate]
    Answers: bool
    Findings: list[Finding]
    Servers: int


class AcmeSettings(TypedDict, total=False):
    Directory: str
    Email: str
    AcceptedDirectory: str
    CA: str
    EABKeyID: str
    EABSecret: str
    SkipDNSCheck: bool
    DNSImage: str
    DNSCommand: list[str]
    DNSSecrets: list[str]
    DNSEnv: list[str]
    DNSNames: list[str]
    Resolvers: list[str]
    PublicAddresses: list[str]


class RouterSpec(TypedDict, total=False):
    HTTPPort: int
    HTTPSPort: int
    TLS: bool
    TrustedProxies: list[str]
    ProxyProtocolFrom: list[str]
    Image: str
    Replicas: int
    Global: bool
    AccessLog: bool
    ACME: AcmeSettings


class RouterUpdate(RouterSpec, total=False):
    Restart: bool
    RenewImage: bool


RouterImage = TypedDict("RouterImage", {"Reference": str, "HAProxy": str})
AcmeAccount = TypedDict("AcmeAccount", {"Directory": str, "URL": str, "Email": str, "TermsURL": str})


class Router(Meta):
    Spec: RouterSpec
    ServiceID: str
    Replicas: int | None
    DefaultImage: RouterImage | None
    ACMEAccount: AcmeAccount | None
    ProxyProtocolSkipsNodes: bool
    IsImageGivenUp: bool
    Problem: str


class Certificate(Meta):
    Name: str
    Issuer: str
    State: str
    Hosts: list[str]
    UsedBy: list[str]
    NotBefore: NotRequired[str]
    NotAfter: NotRequired[str]
    RenewAt: NotRequired[str]
    NextAttempt: NotRequired[str]
    SignedBy: str
    Fingerprint: str
    Directory: str
    Failures: int
    Error: str
    Chain: str
