"""Sets up the networks of this node: the bridges, the kernel's devices and rules, and the DNS names.

The state is stored, so that a restarted daemon can repair the networks even if no manager can be reached.
"""

import asyncio
import math
import random
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import cycle

from core.errors import PyswarmError
from core.linux.host_changes import HostChanges, Part
from core.logs import logger
from core.model import DNSService, NetworkAck, NetworkError, NetworkUpdate, Task
from core.model.network import PROBES, DataPathState
from core.model.status import NodeReport, ReportCode
from core.settings.routes import is_router
from core.settings.service import settings_of
from worker.database import Database
from worker.network import Attachment, Standalone
from worker.network.attachments import attachments_of
from worker.network.dns.publisher import NamePublisher, nameservers_of
from worker.network.dns.resolvers import container_defaults
from worker.network.engine import Bridges, OwnBridges
from worker.network.engine_firewall import GRACE
from worker.network.events import LinkEvents
from worker.network.host_subnets import host_routes, host_subnets
from worker.network.kernel import Kernel
from worker.network.neighbours import raise_neighbour_limits
from worker.network.peers.data_path import DataPath
from worker.network.peers.prober import AgentQueries, Prober
from worker.network.peers.relay_ports import RelayPortCheck
from worker.network.peers.steering import avoiding
from worker.network.plan import is_isolated, own_address, skipped_peers, without_unusable_peers
from worker.network.probe import PUBLISHED_PORTS
from worker.network.setup import HostSetup, OnIngress, remove_all
from worker.network.state import KnownNetwork, merged
from worker.network.storage import load, save
from worker.network.tunnel.device import HANDSHAKE_DELAY, RESPONSE_DELAY
from worker.network.tunnel.encryption import Encryption
from worker.network.unsupported import UnsupportedNetworks
from worker.task_errors import TaskError, TemporaryError

CHECK_PERIOD = 60.0
"""Seconds between two comparisons of the kernel's state with the wanted state."""
START_DELAY = 5.0
"""Seconds to wait for a manager after the start."""
RETRY_PERIOD = 5.0
"""Seconds before another attempt to set up networks that failed."""
SETTLE_TIME = 0.02
"""Seconds to wait after a change of the host's links, because a new container causes several changes."""

log = logger("worker.network")


class NodeNetworks:
    """Implements worker.network.Networks.

    `on_ack` is called when the errors, the tunnel's report or the results of the probes have changed in the background.
    """

    def __init__(
        self,
        node_id: str,
        kernel: Kernel,
        encryption: Encryption,
        bridges: Bridges,
        dns: DNSService,
        database: Database,
        agent: AgentQueries,
        on_ack: Callable[[NetworkAck], None],
        on_ingress: OnIngress | None = None,
    ) -> None:
        self._kernel = kernel
        self._encryption = encryption
        self._tunnel_changed = asyncio.Event()
        self._bridges = bridges
        self._database = database
        self._names = NamePublisher(node_id, dns, (task for task, _ in database.tasks()))
        self._setup = HostSetup(node_id, kernel, bridges, self._names, on_ingress)
        self._on_ack = on_ack
        self._node_id = node_id
        self._described = load(database)
        """The networks as the managers have described them."""
        self._networks = without_unusable_peers(self._described, node_id)
        kernel.restore(self._networks)
        self._probes = Prober(node_id, kernel.responder, agent, self._report_probes)
        self._relay_ports = RelayPortCheck(self._probes.responding_partners, lambda: on_ack(self._ack))
        self._host_problems = self._find_problems()
        self._problems_due = math.inf
        """When to look for `_host_problems` again, by the event loop's clock."""
        self._ack = NetworkAck()
        self._own_fault: DataPath | None = None
        """Replaces the results of the probes while the ingress network cannot be set up."""
        self._failing_since: dict[str, float] = {}
        """When the set-up of that network first failed, by its id and the event loop's clock."""
        self._changed = asyncio.Condition()
        self._updated = asyncio.Event()
        """Set once a manager has sent this node's networks."""

    @property
    def known(self) -> tuple[KnownNetwork, ...]:
        """The cluster's networks that this node uses."""
        return tuple(self._networks.values())

    @property
    def features(self) -> tuple[str, ...]:
        ports = (PUBLISHED_PORTS,) if self._setup.forwards_ports else ()
        probes = (PROBES,) if self._kernel.responder.works else ()
        return (*self._setup.features, *ports, *probes, *self._encryption.features)

    @property
    def problems(self) -> tuple[NodeReport, ...]:
        return (*self._host_problems, *self.data_path.problems, *self._relay_ports.problems)

    @property
    def data_path(self) -> DataPath:
        result = self._probes.result
        if result.problems and self._encryption.is_recovering:
            result = DataPath(DataPathState.CHECKING, is_encrypted=result.is_encrypted)
        return self._own_fault or result

    @property
    def far_nodes(self) -> Mapping[str, int]:
        return self._probes.far_nodes

    @property
    def encryption_problem(self) -> str:
        return self._encryption.problem

    @property
    def host_subnets(self) -> tuple[str, ...]:
        return host_subnets()

    @property
    def host_routes(self) -> tuple[str, ...]:
        return host_routes()

    @property
    def errors(self) -> tuple[str, ...]:
        """Why this node cannot set up some networks, and which nodes it does not reach."""
        found = [error.message for error in self._ack.errors]
        if self._own_fault is None and (unreachable := ", ".join(self._probes.unreachable)):
            found.append(f"no responses come from {unreachable}, so new clients go to tasks on other nodes if possible")
        return tuple(found)

    async def run(self) -> None:
        """Repair the networks until cancelled: at the start, after changes of the host's links, and periodically."""
        events = LinkEvents()
        loop = asyncio.get_running_loop()
        try:
            with suppress(TimeoutError):  # without a manager, use the stored networks, which can be outdated
                async with asyncio.timeout(START_DELAY):
                    await self._updated.wait()
            checked = loop.time()
            while True:
                try:
                    async with asyncio.timeout(RETRY_PERIOD):
                        await events.wait()
                    await asyncio.sleep(SETTLE_TIME)
                    is_complete = await asyncio.to_thread(self._setup.adapt_ports)
                except TimeoutError:
                    is_complete = not (self._ack.errors or self._setup.has_leftovers or self._kernel.refused_peers)
                is_known = bool(self._networks) or self._updated.is_set()
                if is_known and (not is_complete or loop.time() > checked + CHECK_PERIOD):
                    try:
                        await self._repair()
                    except Exception:
                        log.exception("the networks are not checked; retrying")
                    checked = loop.time()
                if loop.time() > self._problems_due:
                    self._problems_due = math.inf
                    await self._update_problems()
        finally:
            events.close()

    async def watch_tunnel(self) -> None:
        """Begin rotations, check the handshakes, and report the results until cancelled."""
        encryption = self._encryption
        for awaits_responses in cycle((False, True)):  # a new node gets no task until it has reported a handshake
            await self._tunnel_changed.wait()
            # With a fixed delay, two new peers would begin their handshakes together, and both would fail.
            await asyncio.sleep(RESPONSE_DELAY if awaits_responses else HANDSHAKE_DELAY * random.uniform(1, 2))
            try:
                if encryption.keys.is_outdated:
                    await asyncio.to_thread(encryption.begin_rotation)
                if encryption.device.is_check_due:
                    await asyncio.to_thread(encryption.check_handshakes)
            except (PyswarmError, OSError) as error:
                log.warning("repairing the tunnel for encrypted networks", reason=str(error))
                await self._repair()
                await asyncio.sleep(RETRY_PERIOD)
            async with self._changed:
                if self._ack.tunnel != encryption.report:
                    self._ack = replace(self._ack, tunnel=encryption.report)
                    self._on_ack(self._ack)
                if encryption.device.underlay is None and not encryption.keys.is_outdated:
                    self._tunnel_changed.clear()

    async def watch_data_path(self) -> None:
        """Probe other nodes, and take the clients from the tasks that are unusable, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._probes.run())
            group.create_task(self._relay_ports.run())
            while True:
                await self._probes.unusable_changed.wait()
                self._probes.unusable_changed.clear()
                async with self._changed:
                    self._ack = await self._set_up(self._ack.version)
                self._on_ack(self._ack)

    def _report_probes(self) -> None:
        for problem in self.data_path.problems:
            log.warning("packets between nodes are lost", reason=problem.message)
        self._on_ack(self._ack)

    def set_certificate(self, certificate: bytes) -> None:
        """Replace the tunnel's key if `certificate` is a new one."""
        self._encryption.keys.set_certificate(certificate)
        self._tunnel_changed.set()

    async def repair(self, changes: HostChanges) -> set[Part]:
        """Undo other programs' changes in the kernel, and return the restored parts. Raises PyswarmError, OSError."""
        try:
            restored = await asyncio.to_thread(self._kernel.repair, changes)
            return restored | await self._bridges.repair(changes) if isinstance(self._bridges, OwnBridges) else restored
        finally:
            if changes.firewall or changes.links:
                self._problems_due = asyncio.get_running_loop().time() + GRACE

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        async with self._changed:
            before, self._described = self._described, merged(self._described, update)
            save(self._database, before, self._described)
            self._networks = known = without_unusable_peers(self._described, self._node_id)
            self._names.forget_others(known)
            self._ack = await self._set_up(update.version)
            if not self._updated.is_set():
                # Some problems concern the link to the other nodes. The first update shows which link this is.
                await self._update_problems()
                self._updated.set()
            return self._ack

    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        """Return how to connect the task's container. Raises the errors of `_are_ready`."""
        wanted = {item.network_id for item in task.addresses}
        own = nameservers_of(task)
        needs_ingress = is_router(task) or bool(settings_of(task.spec).routes)
        # An update in progress delays only tasks whose networks are not ready yet, and tasks with own DNS servers.
        if own or not wanted <= self._setup.ready & self._networks.keys():
            async with self._changed:
                await self._changed.wait_for(lambda: self._are_ready(wanted, needs_ingress))
                if own:
                    self._names.nameservers[task.id] = own
                    await self._publish_names()
        ready = self._setup.ready & self._networks.keys() & wanted
        return attachments_of(task, (self._networks[key] for key in ready), container_defaults())

    async def set_standalone(self, containers: Mapping[str, Standalone]) -> None:
        if containers != self._names.standalone:
            self._names.standalone = containers
            async with self._changed:
                await self._publish_names()

    async def close(self) -> None:
        """Stop changing the networks, and leave them as they are."""
        self._kernel.close()

    async def remove(self) -> None:
        """Remove all networks from this host. Call this when their containers have been removed."""
        await remove_all(self._kernel, self._bridges)

    def _find_problems(self) -> tuple[NodeReport, ...]:
        try:
            return (*self._kernel.problems(self._networks), *self._isolation())
        except Exception:  # the networks can work without this advice
            log.exception("cannot check the host's settings for networks")
            return ()

    def _isolation(self) -> tuple[NodeReport, ...]:
        """Return a report if this node has skipped all others, so that new tasks avoid it."""
        if not is_isolated(self._described, self._networks, self._node_id):
            return ()
        message = (
            f"this node reaches no other node in its networks, because its address "
            f"{own_address(self._networks, self._node_id)} is of another kind than theirs: see `pyswarm reconnect`"
        )
        return (NodeReport(ReportCode.DATA_PATH, message),)

    def _are_ready(self, network_ids: Iterable[str], needs_ingress: bool) -> bool:
        """Return whether all these networks are set up.

        Raises TaskError if this host cannot have a network, and TemporaryError if a set-up has failed and is retried.
        Unless the task `needs_ingress` for routes, the host may refuse the ingress network, because the relay forwards
        published ports without it.
        """
        refused = self._setup.refused.keys() & network_ids
        for network_id in refused:
            if needs_ingress or not self._networks[network_id].settings.ingress:
                reason = self._setup.refused[network_id]
                raise TaskError(f"this node cannot set up network {self._name(network_id)}: {reason}")
        missing = set(network_ids) - refused - self._setup.ready
        for error in self._ack.errors:
            if error.network_id in missing:
                raise TemporaryError(f"this node cannot set up {error.message}")
        return not missing

    async def _publish_names(self) -> None:
        await self._names.publish(avoiding(self._networks, self._probes.unusable))

    def _name(self, network_id: str) -> str:
        known = self._networks.get(network_id)
        return known.settings.name if known is not None else network_id

    async def _update_problems(self) -> None:
        before, self._host_problems = self._host_problems, await asyncio.to_thread(self._find_problems)
        for problem in self._host_problems:
            if problem not in before:
                log.warning("the host disturbs networks", reason=problem.message)

    async def _repair(self) -> None:
        """Compare the networks with the host's state, and set up what is missing."""
        async with self._changed:
            await self._setup.check()
            before = self._ack
            self._ack = await self._set_up(before.version)
            await self._update_problems()
        if self._ack != before:
            self._on_ack(self._ack)

    async def _set_up(self, version: int) -> NetworkAck:
        """Make the host's state equal to `_networks`. Call this with `_changed` locked."""
        self._probes.follow(self._networks)
        skipped = skipped_peers(self._described, self._networks)
        self._probes.is_setting_up = True
        try:
            errors = await self._setup.apply(self._networks, self._probes.unusable | skipped)
            await self._probes.respond()
        finally:
            self._probes.is_setting_up = False
        self._changed.notify_all()
        found = [NetworkError(key, f"network {self._name(key)}: {reason}") for key, reason in sorted(errors.items())]
        for error in found:
            if error not in self._ack.errors:
                log.warning("cannot set up a network", reason=error.message)
        before, self._own_fault = self.data_path.problems, self._find_own_fault(found)
        if self.data_path.problems != before:
            self._on_ack(self._ack)
        if report := self._encryption.report:
            self._tunnel_changed.set()
        return NetworkAck(version, tuple(found), report)

    def _find_own_fault(self, errors: Iterable[NetworkError]) -> DataPath | None:
        """Return the result if the ingress network has failed. It has a report once a retry has failed too."""
        missing = {key for key, known in self._networks.items() if known.settings.ingress} - self._setup.ready
        error = next((error for error in errors if error.network_id in missing), None)
        if error is None:
            self._failing_since = {}
            return None
        now = asyncio.get_running_loop().time()
        since = self._failing_since.setdefault(error.network_id, now)
        if now - since < RETRY_PERIOD:
            return DataPath(DataPathState.CHECKING)
        report = NodeReport(ReportCode.NO_INGRESS, error.message)
        is_encrypted = self._networks[error.network_id].is_encrypted
        return DataPath(DataPathState.CHECKED, problems=(report,), is_encrypted=is_encrypted)


def open_networks(
    node_id: str,
    encryption: Encryption,
    bridges: Bridges,
    dns: DNSService,
    database: Database,
    agent: AgentQueries,
    on_ack: Callable[[NetworkAck], None],
    on_ingress: OnIngress | None = None,
) -> NodeNetworks | UnsupportedNetworks:
    """Return the networks of this host. For the arguments, see NodeNetworks."""
    own = bridges if isinstance(bridges, OwnBridges) else None
    try:
        kernel = Kernel(node_id, encryption, has_engine=own is None)
    except PyswarmError as error:
        log.warning("tasks on this node cannot use networks", reason=error.message)
        return UnsupportedNetworks(error.message, own)
    raise_neighbour_limits()
    return NodeNetworks(node_id, kernel, encryption, bridges, dns, database, agent, on_ack, on_ingress)


async def remove_networks(node_id: str, bridges: Bridges) -> None:
    """Remove all networks from this host. Call this only if no NodeNetworks exists."""
    try:
        kernel = Kernel(node_id)
    except PyswarmError as error:
        log.warning("the node's networks are not removed", reason=error.message)
        return
    try:
        await remove_all(kernel, bridges)
    finally:
        kernel.close()
