"""Moves services from Swarm to pyswarm, and back. `handover.py` says why each step can be repeated."""

import errno
import socket
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from core.clock import SECOND
from core.errors import FailedPrecondition, PyswarmError
from core.settings import port_handover
from core.settings.volumes import PLACEMENT, Policy
from core.units import format_duration
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.deployment.options import DEFAULT_TIMEOUT
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.service_calls import send_update
from pyswarm.client.errors import ApiError, OperationFailed, unless_not_found
from pyswarm.client.lookups import name_of
from pyswarm.client.migration import handover, specs
from pyswarm.client.migration.clusters import Clusters, read_state, swarm_containers_path
from pyswarm.client.migration.copies import origin
from pyswarm.client.migration.handover import BACK, MOVE, Direction, Step
from pyswarm.client.migration.mounts import data_of
from pyswarm.client.migration.nodes import hostname, hostnames, is_ready, matching_nodes
from pyswarm.client.migration.places import Places, places_of
from pyswarm.client.migration.remnants import Remnant, remnants, tasks_of
from pyswarm.client.migration.startup import Startup
from pyswarm.client.migration.state import ClusterState, Phase, State, stack_of
from pyswarm.client.paths import PATHS
from pyswarm.client.progress.report import Line, Report
from pyswarm.client.retry import with_retries
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_STABLE = 3.0
"""Seconds for which new tasks must run before the old ones stop."""
_POLL = 0.1
_PORTS_TIMEOUT = 60 * SECOND
_UPDATE_ATTEMPTS = 10
_NODES_AT_ONCE = 16
_NO_ADVICE = "A cluster does not answer."


class Request(NamedTuple):
    stacks: Sequence[str]
    stop_first: Collection[str] = ()
    one_way: bool = False
    timeout: int = DEFAULT_TIMEOUT
    """The limit of each wait in nanoseconds; 0 for none."""

    def command(self, direction: Direction) -> str:
        flags = [f"--stop-first {name}" for name in self.stop_first] + ["--one-way"] * (
            self.one_way and direction == MOVE
        )
        return f"`pyswarm migrate {' '.join([direction.command, *flags, *self.stacks])}`"

    @property
    def ways_out(self) -> str:
        return f"Run {self.command(MOVE)} to run everything in pyswarm, or {self.command(BACK)} to run it in Swarm."


def move(clusters: Clusters, request: Request, reporter: Reporter) -> None:
    """Move the stacks to pyswarm. If they do not come up, return them to Swarm and raise OperationFailed."""
    with _only_command(clusters):
        run = _Handover(clusters, MOVE, request, reporter)
        with _advising(request):
            try:
                run.start()
            except PyswarmError as error:
                if run.was_moved:  # the services may have run here for weeks
                    raise
                _undo(clusters, request, reporter, error)
            else:
                return run.finish()
        raise OperationFailed(f"The move has failed, and {', '.join(request.stacks)} runs in Swarm again.")


def back(clusters: Clusters, request: Request, reporter: Reporter) -> None:
    """Return the stacks to Swarm. Raises OperationFailed if they do not come up."""
    with _only_command(clusters):
        run = _Handover(clusters, BACK, request, reporter)
        with _advising(request):
            run.start()
            run.finish()


def _undo(clusters: Clusters, request: Request, reporter: Reporter, error: PyswarmError) -> None:
    reporter.warn(f"ERROR: {error.message}")
    reporter.info("Returning to Swarm")
    run = _Handover(clusters, BACK, request._replace(timeout=max(request.timeout, DEFAULT_TIMEOUT)), reporter)
    run.start()
    run.finish()


@contextmanager
def _advising(request: Request) -> Iterator[None]:
    try:
        yield
    except (PyswarmError, KeyboardInterrupt) as error:
        reason = error.message if isinstance(error, PyswarmError) else "interrupted"
        raise OperationFailed(f"{reason}\nSome services may be stopped in both clusters. {request.ways_out}") from None


@contextmanager
def _only_command(clusters: Clusters) -> Iterator[None]:
    """Refuse a second command on this machine. A `move` and a `back` could start a database in both clusters."""
    with socket.socket(socket.AF_UNIX) as lock:
        try:
            lock.bind(f"\0pyswarm-migrate-{clusters.own.get('/info')['Swarm']['NodeID']}")
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            raise FailedPrecondition("another `pyswarm migrate move` or `back` is running: wait, or end it") from None
        yield


class _Handover:
    """The constructor only reads. It raises PyswarmError if the handover would not be safe."""

    def __init__(self, clusters: Clusters, direction: Direction, request: Request, reporter: Reporter) -> None:
        self._own, self._direction, self._request, self._reporter = clusters.own, direction, request, reporter
        self._source, self._target = clusters if direction == MOVE else reversed(clusters)
        self._state = state = read_state(clusters)
        self._nodes = matching_nodes(state)
        names, self._skipped = handover.select(state, request.stacks)
        self._warnings = handover.check_links(state, direction, names)
        self._steps = handover.steps_of(state, direction, names, request.stop_first)
        self._places: Places = places_of(state, direction, self._steps, self._homes(state), request.one_way)
        self._first = [step for step in self._steps if step.stops_first]
        self._overlapping = [step for step in self._steps if not step.stops_first]

    @property
    def was_moved(self) -> bool:
        return all(self._state.phase(step.name) is Phase.MOVED for step in self._steps)

    def start(self) -> None:
        """Start all services in the target, and hand over their ports. Only those that stop first stop."""
        self._warn()
        self._prepare()
        self._start(self._overlapping, port_handover.CLOSED)
        if self._first:
            self._wait_until_up(self._overlapping, launch_only=True)
            # After an interrupted handover, the target's earlier containers may still be stopping.
            self._wait_until_stopped(self._target, [step for step in self._first if step.is_prepared])
            self._stop(self._first)
            stopping = self._first
            while stopping:  # a database must not wait for another service that stops slowly
                ended = self._wait_for_an_end(self._source, stopping, is_guard_enough=True)
                self._start(ended, port_handover.TAKE_OVER)
                stopping = [step for step in stopping if step not in ended]
        self._wait_until_up(self._steps, stable=0 if self._first else _STABLE)
        if self._direction == MOVE:
            self._take_over_ports()
            self._wait_until_up(self._first and self._steps, stable=_STABLE)

    def finish(self) -> None:
        """Stop the rest in the source: first the services with ports, because their last requests need the others."""
        source, _ = self._direction.clusters(self._state)
        rest = [step for step in self._overlapping if step.name in source.services]
        published = [step for step in rest if specs.has_ingress_ports(source.services[step.name]["Spec"])]
        for steps in (published, [step for step in rest if step not in published]):
            self._stop(steps)
            self._wait_until_stopped(self._source, steps)
        self._stop(self._steps, is_quiet=True)  # again, so that `service rollback` starts nothing
        if self._direction == MOVE:
            self._end_takeover()
        else:
            self._wait_until_up(self._first and self._steps, stable=_STABLE)
        self._conclude()

    def _homes(self, state: State) -> dict[str, str]:
        """Return the nodes of the volumes and paths with a home."""
        used = {
            data.name_in(slot + 1)
            for step in self._steps
            for data in data_of(state.swarm.services[step.name]["Spec"])
            for slot in range(step.replicas or 1)
        }
        volumes = [volume for volume in self._own.get(VOLUMES) if volume["Name"] in used]
        for volume in volumes:
            if volume.get("Transfer", {}).get("Step", "done") not in ("done", "failed"):
                raise FailedPrecondition(
                    f"volume {volume['Name']} is being moved or restored: wait until that has ended"
                )
        homes = {item["Name"]: item["NodeID"] for item in volumes if item["Placement"] != Policy.ANY}
        homes |= {path["Path"]: path["NodeID"] for path in self._own.get(PATHS)}
        return {name: node for name, node in homes.items() if node}

    def _warn(self) -> None:
        warnings = list(self._warnings)
        if self._direction == BACK:
            changed = handover.changed_images(self._state, [step.name for step in self._steps if step.is_prepared])
            warnings += [f"Swarm starts {name} with its earlier image {image}" for name, image in changed.items()]
            warnings += [
                f"{name} keeps its schedule in pyswarm: stop it with `pyswarm service update --cron-paused {name}`"
                for name, service in self._state.own.services.items()
                if "Cron" in service and not service["Cron"]["Paused"] and stack_of(service) in self._request.stacks
            ]
        else:
            nodes = self._state.swarm.nodes
            alone = [hostname(node) for node in nodes if is_ready(node) and node["ID"] not in self._nodes]
            warnings += [f"{host} is no node of pyswarm, so it will not serve published ports" for host in alone]
            for name in self._skipped:
                self._reporter.info(f"Skipping {name}, which is a job or has ended: the next `stack deploy` runs it")
        for text in warnings:
            self._reporter.warn(f"WARNING: {text}")

    def _prepare(self) -> None:
        """Store where the data is, while the source's tasks still show it."""
        for name, node in self._places.homes.items():
            volume = self._own.post(ApiPath[api.Volume](f"{path_to(VOLUMES, name)}/adopt"), {"Node": node})
            self._reporter.info(f"Volume {name} has its home on {volume['Hostname']}")
            if not Policy(volume["Placement"]).waits:
                self._own.post(f"{path_to(VOLUMES, name)}/update", {"Labels": {PLACEMENT: Policy.PIN}})
        prepared = [step for step in self._steps if step.is_prepared]
        for step in prepared:
            self._update(self._target, step.name, partial(self._stopped, self._target, step, True))

    def _stopped(self, client: Client, step: Step, sets_replicas: bool, service: api.Service) -> api.ServiceSpec:
        place = self._places.services[step.name]
        pins = place.own if client is self._own else place.swarm
        digest = origin(self._state, step.name) if client is self._own else ""
        replicas = step.replicas if sets_replicas else None
        return specs.to_stop(service, replicas, pins if step.is_prepared else None, digest)

    def _stop(self, steps: Sequence[Step], is_quiet: bool = False) -> None:
        """Always send the update. It makes a start fail that a killed command has sent and that is still in flight."""
        source, _ = self._direction.clusters(self._state)
        for step in steps:
            if handover.is_active(source, step.name) and not is_quiet:
                self._reporter.info(f"Stopping {step.name} in {self._direction.source}")
            if step.name in source.services:
                self._update(self._source, step.name, partial(self._stopped, self._source, step, False))

    def _start(self, steps: Sequence[Step], ports: str) -> None:
        for step in steps:
            if step.is_prepared:
                self._reporter.info(f"Starting {step.name} in {self._direction.target}")
                label = ports if self._direction == MOVE else None
                self._update(self._target, step.name, partial(specs.to_start, ports=label))

    def _update(self, client: Client, name: str, change: Callable[[api.Service], api.ServiceSpec | None]) -> None:
        """Replace the service's spec by the result of `change`, unless that is None."""

        def attempt() -> None:
            service = client.get(path_to("/services", name))
            if (spec := change(service)) is None:
                return
            if client is self._own:
                send_update(client, {**service, "Spec": spec}, self._reporter)
            else:
                client.post(f"/services/{service['ID']}/update", spec, {"version": service["Version"]["Index"]})

        for remaining in reversed(range(_UPDATE_ATTEMPTS)):
            try:
                with_retries(attempt, _NO_ADVICE)
                return
            except ApiError as error:
                if not (error.is_out_of_sequence and remaining):
                    raise OperationFailed(f"cannot update {name}: {error.message}") from None

    def _wait(self, client: Client, report: Callable[[ClusterState, float], Report], timeout: int) -> None:
        show, begin = self._reporter.start_progress(), time.monotonic()
        while True:
            result = report(with_retries(partial(_read, client), _NO_ADVICE), time.monotonic())
            show(result.lines)
            if result.error:
                raise OperationFailed(result.error)
            if result.done:
                return
            if timeout and time.monotonic() - begin > timeout / SECOND:
                lines = (f"{line.label}: {line.text}" for line in result.lines)
                raise OperationFailed("\n".join([f"timeout after {format_duration(timeout)}:", *lines]))
            time.sleep(_POLL)

    def _wait_until_up(self, steps: Sequence[Step], stable: float = 0, launch_only: bool = False) -> None:
        if steps:
            startup = Startup([step.name for step in steps], self._direction.target, stable, launch_only)
            self._wait(self._target, startup.report, self._request.timeout)

    def _wait_until_stopped(self, client: Client, steps: Sequence[Step]) -> None:
        while steps:
            ended = self._wait_for_an_end(client, steps)
            steps = [step for step in steps if step not in ended]

    def _wait_for_an_end(self, client: Client, steps: Sequence[Step], is_guard_enough: bool = False) -> list[Step]:
        """Wait until nothing runs of at least one of the stopped services, and return these."""
        ended: list[Step] = []
        title = self._direction.source if client is self._source else self._direction.target
        read_containers = self._rejected_containers if client is self._own else self._swarm_containers

        def report(cluster: ClusterState, _: float) -> Report:
            if active := [step.name for step in steps if handover.is_active(cluster, step.name)]:
                return Report(error=f"{active[0]} was started again in {title}")
            containers = with_retries(lambda: read_containers(cluster, steps), _NO_ADVICE)
            for step in steps:
                found = remnants(cluster, step, containers)
                if all(is_guard_enough and self._is_guarded(step, item) for item in found):
                    ended.append(step)
            lines = [Line(step.name, f"waiting until its tasks in {title} have ended") for step in steps]
            return Report(() if ended else lines, done=bool(ended))

        self._wait(client, report, self._request.timeout)
        return ended

    def _is_guarded(self, step: Step, remnant: Remnant) -> bool:
        """Return whether pyswarm's agent holds the service's new task back until Swarm's container has ended.

        The new task can then be prepared meanwhile, which shortens the outage.
        """
        if self._direction == BACK or step.replicas != 1 or not remnant.is_last or remnant.node not in self._nodes:
            return False
        written = (data for data in data_of(self._state.swarm.services[step.name]["Spec"]) if data.is_written)
        return any(self._places.homes.get(data.name_in(1)) == self._nodes[remnant.node]["ID"] for data in written)

    def _swarm_containers(self, cluster: ClusterState, steps: Sequence[Step]) -> dict[str, list[api.SwarmContainer]]:
        """Return Swarm's containers, as pyswarm's nodes see them. The keys are Swarm's ids of the nodes."""
        paths = {swarm_id: swarm_containers_path(node) for swarm_id, node in self._nodes.items() if is_ready(node)}

        def read(node_id: str) -> list[api.SwarmContainer]:
            return self._own.get(paths[node_id])

        with ThreadPoolExecutor(_NODES_AT_ONCE) as threads:
            return dict(zip(paths, threads.map(read, paths), strict=True))

    def _rejected_containers(self, cluster: ClusterState, steps: Sequence[Step]) -> dict[str, list[api.SwarmContainer]]:
        """Return the running containers of tasks that pyswarm's managers have rejected."""
        found: dict[str, list[api.SwarmContainer]] = {}
        for name, task in ((step.name, task) for step in steps for task in tasks_of(cluster, step.name)):
            container = (task["Status"].get("ContainerStatus") or {}).get("ContainerID")
            if task["Status"]["State"] == "rejected" and container:
                details = unless_not_found(self._inspect_container, container)
                if details is not None and details["State"]["Running"]:
                    entry: api.SwarmContainer = {"TaskID": task["ID"], "Service": name, "State": "running"}
                    found.setdefault(task["NodeID"], []).append(entry)
        return found

    def _inspect_container(self, container: str) -> api.ContainerDetails:
        return self._own.get(ApiPath[api.ContainerDetails](f"/containers/{container}/json"))

    def _take_over_ports(self) -> None:
        self._label_ports(port_handover.TAKE_OVER)
        self._wait_for_ports(all, "all nodes forward")

    def _end_takeover(self) -> None:
        try:
            self._wait_for_ports(handover.are_free, "Swarm has freed")
        except OperationFailed as error:
            self._reporter.warn(
                f"WARNING: {error.message}\nClients on the nodes and IPv6 clients do not reach these ports yet. "
                f"`pyswarm service explain` names the nodes. Free the ports, and run {self._request.command(MOVE)}"
            )
        else:
            self._label_ports(None)

    def _label_ports(self, value: str | None) -> None:
        for step in self._steps:
            self._update(self._own, step.name, partial(specs.with_ports_label, value=value))

    def _wait_for_ports(self, is_reached: Callable[[Sequence[api.PortTakeover | None]], bool], goal: str) -> None:
        """Wait until `is_reached` holds for the ready nodes' reports about each service's ports."""

        def are_reached(service: api.Service, nodes: Sequence[api.Node]) -> bool:
            return is_reached([handover.takeover_on(node, service) for node in nodes if is_ready(node)])

        def report(cluster: ClusterState, _: float) -> Report:
            services = (cluster.services[step.name] for step in self._steps if step.name in cluster.services)
            waiting = [
                name_of(service)
                for service in services
                if specs.has_ingress_ports(service["Spec"]) and not are_reached(service, cluster.nodes)
            ]
            return Report([Line(name, f"waiting until {goal} its ports") for name in waiting], done=not waiting)

        self._wait(self._own, report, _PORTS_TIMEOUT)

    def _conclude(self) -> None:
        source, _ = self._direction.clusters(self._state)
        target = with_retries(partial(_read, self._target), _NO_ADVICE)
        hosts = hostnames(target)
        for step in self._steps:
            if warning := handover.moved_host_ports(source, target, step.name):
                self._reporter.warn(f"WARNING: {warning}")
            place = self._places.services[step.name]
            pins = place.own if self._direction == MOVE else place.swarm
            if pins.constraints and step.is_prepared:
                self._reporter.info(
                    f"{step.name} is pinned to {', '.join(hosts.get(node, node) for node in pins.nodes)}, where its "
                    f"data is. Add to its compose file: constraints: [{', '.join(pins.constraints)}]"
                )
        self._reporter.info(f"{', '.join(self._request.stacks)}: running in {self._direction.target}")


def _read(client: Client) -> ClusterState:
    services = {name_of(service): service for service in client.get("/services")}
    return ClusterState("", client.get("/nodes"), services=services, tasks=client.get("/tasks"))
