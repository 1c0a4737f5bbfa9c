"""The dashboard's copy of the cluster's state, in the JSON format of the daemon's API."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import cast

from core.model.teams import TeamSpec
from core.settings.teams import Access, owns, stack_of
from pyswarm.client.connection import ApiPath
from pyswarm.common import api

_UNKNOWN = api.ServiceStatus(
    ServiceID="", ServiceName="", Phase="starting", Running=0, Desired=0, Completed=0, Done=0, Total=0, Active=0
)


@dataclass
class Cluster:
    """Unless a comment names other keys, the keys of the mappings are IDs."""

    services: dict[str, api.Service] = field(default_factory=dict)
    nodes: dict[str, api.Node] = field(default_factory=dict)
    networks: dict[str, api.Network] = field(default_factory=dict)
    volumes: dict[str, api.Volume] = field(default_factory=dict)
    paths: dict[str, api.HostPath] = field(default_factory=dict)
    images: dict[str, api.Image] = field(default_factory=dict)
    tasks: dict[str, api.ShortTask] = field(default_factory=dict)
    tasks_of: dict[str, dict[str, api.ShortTask]] = field(default_factory=dict)
    """The tasks of each service, by the service's ID."""
    statuses: dict[str, api.ServiceStatus] = field(default_factory=dict)
    """The statuses that the managers compute, by the service's ID."""
    responses: dict[str, object] = field(default_factory=dict)
    """Answers of the API that only some pages need, by the path of the call."""
    failures: dict[str, str] = field(default_factory=dict)
    """Why the last of these calls has failed, by its path."""
    digests: dict[str, str] = field(default_factory=dict)
    """Maps a service's image, with its tag and digest, to the digest that the tag has in its registry now."""
    own_id: str = ""
    """The ID of the node whose daemon the dashboard calls."""
    is_complete: bool = False
    """Whether everything was read at least once."""
    lost_at: float | None = None
    """When the updates of the state stopped or failed, in seconds since 1970; None while they succeed."""
    lost_reason: str = ""
    managers: list[str] = field(default_factory=list)
    """The addresses of managers if this node is a worker."""
    login: api.Login | None = None
    """The user of the gateway whose view of the cluster this is."""
    has_terminal: bool = False
    """Whether the gateway can open a shell in the browser."""
    _ids: dict[str, str] = field(default_factory=dict, init=False, compare=False)
    """A cache for `service_named`."""

    @property
    def is_admin(self) -> bool:
        return self.login is None or self.login["Admin"]

    def may_change(self, name: str) -> bool:
        """Return whether the user's role allows changes of the stack, or the object of a stack, with this name.

        The empty name stands for what no team owns, such as nodes.
        """
        if self.login is None or self.login["Admin"]:
            return True
        teams = (team for team in self.login["Teams"] if team["Role"] == str(Access.DEPLOYER))
        return any(owns(TeamSpec(stacks=tuple(team["Stacks"])), stack_of(name)) for team in teams)

    def service_named(self, name: str) -> api.Service | None:
        """Return the service with this name in any case, or None."""
        if self._ids.get(name.lower()) not in self.services:
            self._ids = {item["Spec"]["Name"].lower(): item["ID"] for item in self.services.values()}
        return self.services.get(self._ids.get(name.lower(), ""))

    def response[T](self, path: ApiPath[T]) -> T | None:
        """Return the response to GET `path`, or None if it has not been read yet."""
        return cast(T | None, self.responses.get(path))

    def status_of(self, service: api.Service) -> api.ServiceStatus:
        """Return the service's status. That of a new service may not have been read yet."""
        return self.statuses.get(service["ID"], _UNKNOWN)

    @property
    def network_names(self) -> dict[str, str]:
        """The names of the networks by their IDs."""
        return {network_id: network["Name"] for network_id, network in self.networks.items()}

    def put_tasks(self, tasks: Iterable[api.ShortTask]) -> None:
        for task in tasks:
            self.tasks[task["ID"]] = task
            self.tasks_of.setdefault(task["ServiceID"], {})[task["ID"]] = task

    def remove_tasks(self, task_ids: Iterable[str]) -> None:
        for task_id in task_ids:
            if task := self.tasks.pop(task_id, None):
                self.tasks_of[task["ServiceID"]].pop(task_id, None)

    def clear_tasks(self) -> None:
        self.tasks, self.tasks_of = {}, {}
