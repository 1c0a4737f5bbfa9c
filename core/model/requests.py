"""The routers' sample of single requests, and what the leader concludes from it."""

from dataclasses import dataclass
from enum import IntEnum

SAMPLE_RATE = 50
"""A sample has at most about this number of a route's requests in each second."""
LONGEST_PATH = 120


class RequestOutcome(IntEnum):
    NO_RESPONSE = 0
    """The request is still open, or has ended without a response."""
    SUCCESS = 1
    REDIRECT = 2
    DENIED = 3
    """The client must log in or slow down."""
    CLIENT_ERROR = 4
    SERVER_ERROR = 5
    REDIRECT_LOOP = 6
    """Only the leader can tell this from REDIRECT."""


@dataclass(frozen=True, slots=True)
class SampledRequest:
    """A router reports a request again when its outcome changes. Times are nanoseconds."""

    id: int = 0
    started_at: int = 0
    path: str = ""
    """The method and the path, with `*` for ids. Empty if the request is known only from a router's sums."""
    outcome: RequestOutcome = RequestOutcome.NO_RESPONSE
    waited: int = 0
    """The time until the response began."""
    url: int = 0
    """A checksum of the exact path and query."""
    source: int = 0
    target: int = 0
    """For a GET with a response, checksums of its own location and of that to which it is redirected."""
    is_canary: bool = False
    """Known only with a task's response."""
    is_unavailable: bool = False
    """Whether the task's status was 503."""


@dataclass(frozen=True, slots=True)
class RouteSample:
    service_id: str = ""
    route_key: str = ""
    requests: tuple[SampledRequest, ...] = ()


@dataclass(frozen=True, slots=True)
class Regression:
    """Says that `failed` of `requests` had this outcome, and how often it was before."""

    route_key: str = ""
    path: str = ""
    """Empty for the whole route. It is visitors' text, so it belongs in no finding, message or metric."""
    outcome: RequestOutcome = RequestOutcome.NO_RESPONSE
    failed: int = 0
    requests: int = 0
    failed_before: int = 0
    requests_before: int = 0


@dataclass(frozen=True, slots=True)
class Evidence:
    """Counts the requests and paths of a release's watch, and names the worst paths."""

    requests: int = 0
    paths: int = 0
    worse_paths: int = 0
    worst: tuple[Regression, ...] = ()
    """A few of the worse paths."""
    held: int = 0
    """The requests that have waited for a successor since the release began."""
    hold_failures: int = 0
    """Those that have got 503 during such a stop, with or without a wait."""


OUTCOME_TEXTS = {
    RequestOutcome.NO_RESPONSE: "got no response",
    RequestOutcome.REDIRECT: "got a redirect",
    RequestOutcome.DENIED: "got 401, 403 or 429",
    RequestOutcome.CLIENT_ERROR: "got a 4xx status",
    RequestOutcome.SERVER_ERROR: "failed",
    RequestOutcome.REDIRECT_LOOP: "got an endless redirect",
}
