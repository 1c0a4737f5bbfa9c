"""A service, as the managers store it. Times are nanoseconds since the epoch; 0 means none."""

from dataclasses import dataclass, field

from core.model.autoscale import AutoscaleStep
from core.model.cron import CronStatus
from core.model.meta import Meta
from core.model.network import NetworkAddress
from core.model.releases import ReleaseMark
from core.model.spec import PortConfig, ServiceSpec
from core.model.states import UpdateOrder
from core.model.status import JobStatus, Trial, UpdateStatus


@dataclass(frozen=True, slots=True)
class Endpoint:
    ports: tuple[PortConfig, ...] = ()
    """The spec's ports, with the published ports that the allocator has chosen."""
    virtual_ips: tuple[NetworkAddress, ...] = ()
    """One address in each subnet of the service's networks; none if the endpoint mode is `dnsrr`."""


@dataclass(frozen=True, slots=True)
class Rebalance:
    """A request to spread a service's tasks over the nodes again."""

    max_unavailable: int = 1
    """The maximum number of slots without a running task at any time."""
    order: UpdateOrder = UpdateOrder.STOP_FIRST
    started_at: int = 0
    progress_at: int = 0
    """When the latest move of a task ended. Equal to `started_at` before the first move."""
    completed_at: int = 0
    moved: int = 0
    error: str = ""


@dataclass(frozen=True, slots=True)
class Service:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    spec_version: int = 1
    """Increases when an update or rollback begins or resumes."""
    previous_spec: ServiceSpec | None = None
    endpoint: Endpoint = field(default_factory=Endpoint)
    update_status: UpdateStatus | None = None
    job_status: JobStatus | None = None
    rebalance: Rebalance | None = None
    error: str = ""
    """Why the allocator cannot assign ports or virtual IPs."""
    wait_reason: str = ""
    """Why the tasks of a new or started service wait for another service. Empty once the tasks may start."""
    is_blocked: bool = False
    """Whether only a user can end that wait."""
    changed_by: str = ""
    """Who has changed, stopped, started or removed the service, such as `root on m1 with docker`, or `the cluster`.

    Empty if unknown.
    """
    trial: Trial | None = None
    """Set from the start of a switch or a canary update until its promotion or rollback."""
    cron: CronStatus | None = None
    """Set if the service is a cron job."""
    autoscale: AutoscaleStep | None = None
    """The autoscaler's last step."""
    release: ReleaseMark | None = None
    """None once a user has changed more than the number of replicas."""
    halted: bool = False
    """Whether this one-shot service gets no further task until its next update, because its release has failed."""
    is_passive: bool = False
    """Whether another service of the stack gets the clients of the routes and published ports that both have.

    This is so for one of the two services of a rename.
    """
    is_stopped: bool = False
    """Whether the service and its sidecars get no tasks until a user starts or deploys it. Never set on a sidecar."""
    has_run: bool = False
    """Set by a stop after the service's first wait for its dependencies has ended. Later waits skip migrations."""
