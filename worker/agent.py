"""Runs a node's tasks, and reports their statuses to the leader.

Tasks keep running while no manager can be reached.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from random import Random

from core import codec
from core.clock import SECOND, Clock, SteadyClock
from core.epochs import Epoch
from core.errors import FailedPrecondition, Removed, Superseded
from core.faults import keep_all_running, keep_running
from core.model import (
    Availability,
    IngressAck,
    NetworkAck,
    NodeReport,
    PublishedPorts,
    SecretOrConfig,
    SecretOrConfigKey,
    Task,
    TaskState,
    TaskStatus,
)
from core.model.router_messages import RouterProxy
from core.model.status import LINK_FAULTS, HostUse
from core.timing import NODE_GRACE_PERIOD, AgentTiming, Timeouts
from proto import dispatcher_pb2 as pb
from proto.streams_pb2 import StreamInvitation
from worker.database import Database
from worker.executor import Controller, Executor
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.feeds.clock import ClockFollower
from worker.feeds.follower import Follower
from worker.feeds.networks import NetworksFollower
from worker.feeds.orders import ImagesFollower, VolumesFollower
from worker.feeds.ports import PortsFollower
from worker.feeds.router import RouterFollower
from worker.hangs import HangWatch
from worker.images import Images
from worker.link import Connect
from worker.network import Networks, NoNetworks
from worker.node_watch import MeasureOverloads, NodeWatch
from worker.session.connections import TOLERANCE
from worker.session.keeper import SessionKeeper
from worker.session.known_epoch import KnownEpoch
from worker.session.managers import ManagerList
from worker.session.session import Session
from worker.session.standby import Standbys
from worker.streams import StreamServer
from worker.tasks.fetches import FetchWatch
from worker.tasks.pools import PoolWatch
from worker.tasks.reporter import Reporter, do_nothing
from worker.tasks.task_manager import TaskManager
from worker.tasks.worker import Worker
from worker.volumes import Volumes

_RENEWAL_TIME = 100.0
"""If the cluster has grown, its agents open new sessions with longer ping times within this time (in seconds). With
the old times, pings would cost the leader more CPU time than heartbeats."""
_OTHER_VERSION = (
    "the leader runs another version of pyswarm, so this node keeps its tasks, but gets no changes: run "
    "`pyswarm node upgrade`, which upgrades the managers first"
)


class Agent:
    """`addr` is the node's address. If it is empty, managers use the source address of the node's connection.

    `data_path_addr` is the node's address for VXLAN packets, or empty if there is no separate address.
    `errors` returns NodeDescription.daemon_errors, `reports` further NodeDescription.reports, and `shortages`,
    `overloads` and `host_use` measure the fields with these names. `on_info` is called on the event loop, and
    `on_clone` once `is_clone` is true. `first_standby_check` multiplies the time until the first standby sessions
    are opened.
    """

    def __init__(
        self,
        *,
        connect: Connect,
        managers: Sequence[str],
        executor: Executor,
        database: Database,
        published_ports: PublishedPorts,
        clock: Clock,
        rng: Random,
        on_info: Callable[[pb.SessionInfo], None],
        on_clone: Callable[[], None] = do_nothing,
        steady_clock: SteadyClock | None = None,
        held: Callable[[], pb.HeldCertificate] = pb.HeldCertificate,
        addr: str = "",
        data_path_addr: str = "",
        secrets_and_configs: SecretsAndConfigs | None = None,
        networks: Networks | None = None,
        streams: StreamServer | None = None,
        volumes: Volumes | None = None,
        images: Images | None = None,
        proxy: RouterProxy | None = None,
        errors: Callable[[], tuple[str, ...]] = tuple,
        reports: Callable[[], tuple[NodeReport, ...]] = tuple,
        shortages: Callable[[], tuple[str, ...]] = tuple,
        overloads: MeasureOverloads | None = None,
        host_use: Callable[[], HostUse] = HostUse,
        version: str = "",
        machine_id: str = "",
        timeout_factor: int = 1,
        first_standby_check: float = 1.0,
        known_epoch: KnownEpoch | None = None,
    ) -> None:
        self.addr = addr
        self.data_path_addr = data_path_addr
        self._managers = ManagerList([*database.managers(), *managers])
        self._executor = executor
        self._secrets_and_configs = secrets_and_configs or SecretsAndConfigs()
        self._database = database
        self._on_info = on_info
        self._held = held
        self._reporter = Reporter()
        self._ports = PortsFollower(published_ports)
        own_networks: Networks = networks or NoNetworks()
        self._networks = NetworksFollower(own_networks)
        self._router = RouterFollower(proxy, self._networks.applied) if proxy is not None else None
        self._streams = streams
        self._followers: list[Follower] = [self._ports, self._networks]
        self._followers += [self._router] if self._router is not None else []
        self._followers += [VolumesFollower(volumes)] if volumes is not None else []
        self._followers += [ImagesFollower(images)] if images is not None else []
        clocks = ClockFollower(steady_clock, clock) if steady_clock is not None else None
        self._followers += [clocks] if clocks is not None else []
        self._heartbeat: Callable[[], pb.Heartbeat] = clocks.heartbeat if clocks is not None else pb.Heartbeat
        self._version = version
        self._machine_id = machine_id
        self._node = NodeWatch(
            executor, own_networks, volumes, self.reconnect, errors, reports, shortages, overloads, host_use
        )
        self._worker = Worker(executor, database, self._reporter, clock, self._node.measure_shortage)
        self.hangs = HangWatch(self.reconnect)
        self._pools = PoolWatch(self._worker.tasks, lambda: own_networks.known)
        self._networks.on_applied = self._pools.networks_changed.set
        self._fetches = FetchWatch(self._worker.tasks, images) if images is not None else None
        self.describe_again = self._node.check_now
        self._keeper = SessionKeeper(self._managers, rng, self._hold_session, timeout_factor, on_clone)
        self._standbys = Standbys(connect, self._registration, self._keeper.switch_to, rng, first_standby_check)
        self._known_epoch = known_epoch or KnownEpoch()
        self._stop_timer: asyncio.TimerHandle | None = None
        self._keeping: asyncio.Task[None] | None = None
        self._session: Session | None = None
        self._connected = False
        self._leader_has_other_version = False
        self._keeper.timing = database.timing()
        self._timeouts = self._keeper.timing.timeouts()
        """The timeouts of the last session."""
        self._rng = rng
        self._welcomed = asyncio.Event()

    @property
    def connected(self) -> bool:
        return self._connected

    @property
    def tasks(self) -> Collection[TaskManager]:
        """The `TaskManager` of each task on this node, also of ended tasks."""
        return self._worker.tasks.values()

    @property
    def early_ends(self) -> Mapping[str, int]:
        """Tasks that ended before the managers stopped them, counted by service name since the daemon's start."""
        return self._worker.early_ends

    @property
    def kills(self) -> Mapping[str, int]:
        return self._worker.kills

    @property
    def refusal(self) -> str:
        """Why the managers refuse this node; empty if they accept it."""
        return self._keeper.refusal

    @property
    def outage(self) -> str:
        """A warning if this node gets no tasks from a leader; else empty."""
        if self._connected and self._leader_has_other_version:
            return _OTHER_VERSION
        return self._keeper.outage

    @property
    def removal(self) -> str:
        """The managers' message that this node was removed from the cluster; else empty."""
        return self._known_epoch.removal or self._keeper.removal

    @property
    def is_clone(self) -> bool:
        """Whether the leader has refused this machine, because another one runs the node."""
        return self._keeper.is_clone

    @property
    def managers(self) -> Sequence[str]:
        """While `connected`, the leader's address comes first."""
        return self._managers.addrs

    def has_assignments(self) -> bool:
        return self._worker.has_assignments

    def has_ended(self, task_id: str) -> bool:
        manager = self._worker.tasks.get(task_id)
        return manager is not None and manager.status.state > TaskState.RUNNING

    def find_task(self, task_id: str) -> Task | None:
        """Return the task with the later of its statuses on this node and on the managers; None if it is unknown."""
        manager = self._worker.tasks.get(task_id)
        if manager is None:
            return None
        return replace(manager.task, status=max(manager.status, manager.task.status, key=lambda status: status.state))

    async def run(self) -> None:
        """Run the node's tasks. If this call is cancelled, the containers keep running."""
        try:
            await keep_running("the start of the agent", self._start)
            parts = {
                "the watch of containers": self._executor.run,
                "the watch of connection pools": self._pools.run,
                "the watch of arriving images": self._fetches.run if self._fetches else None,
                "the description of the node": self._node.run,
                "the update of published ports": self._ports.run,
                "the update of networks": self._networks.run,
                "the update of the router": self._router.run if self._router else None,
            }
            sessions = {"the session with the leader": self._keeper.run, "the standby sessions": self._standbys.run}
            async with asyncio.TaskGroup() as group:
                group.create_task(keep_all_running(parts))
                self._keeping = group.create_task(keep_all_running(sessions))
                self.follow_epoch()
        finally:
            self._cancel_stop()
            if self._streams is not None:
                await self._streams.close()
            await self._worker.close()
            await self._executor.close()
            await self._database.close()

    async def wait_for_first_session(self) -> None:
        await self._welcomed.wait()

    def reconnect(self) -> None:
        """Call this when the node's certificate, address or description has changed."""
        if self._streams is not None:
            self._streams.certificate_changed()
        self._standbys.close()
        if self._session is not None:
            self._session.end()

    def trust_changed(self) -> None:
        """Call this when the root that the node trusts has changed."""
        if self._streams is not None:
            self._streams.certificate_changed()
        self._standbys.close()
        if self._session is not None and self._connected:
            self._session.send_certificate(self._held())

    def follow_epoch(self) -> None:
        """If a recovery has replaced this node's cluster, join the new one or stop: it runs the same services."""
        if not self._known_epoch.is_superseded or self._keeping is None:
            return
        if self._known_epoch.is_manager():
            self._keeping.cancel()
            self.reconnect()  # ends the session at once, so that no further task arrives
            self._stop_tasks()
            return
        self.set_managers([*self._known_epoch.epoch.managers, *self.managers])
        if self._stop_timer is None:
            self._stop_timer = asyncio.get_running_loop().call_later(NODE_GRACE_PERIOD / SECOND, self._stop_tasks)

    def _cancel_stop(self) -> None:
        if self._stop_timer is not None:
            self._stop_timer.cancel()
            self._stop_timer = None

    def set_managers(self, addrs: Sequence[str]) -> None:
        if self._managers.replace(addrs):
            self._database.put_managers(self._managers.addrs)

    async def leave(self) -> None:
        """Close the session, then stop and remove all containers of this node's tasks.

        Call this while `run` is running. If the engine does not answer, this call waits without limit.
        """
        if self._keeping is not None:
            self._keeping.cancel()
            await asyncio.wait([self._keeping])
        await self._worker.remove_everything()

    async def _start(self) -> None:
        await self._node.describe()
        if self._node.description.engine_error and self._database.tasks():
            await self._node.wait_for_engine()  # the leader would replace the tasks, although the host may just be busy
        self._worker.resume()

    async def _hold_session(self, addr: str, timeouts: Timeouts) -> None:
        self._timeouts = self._standbys.timeouts_of(addr) or timeouts
        async with self._standbys.connect(addr, timeouts) as dispatcher:
            timing = self._keeper.timing
            self._session = Session(dispatcher, self, self._followers, self._reporter, timing, self._heartbeat)
            try:
                await self._session.run(self._registration(), timeouts.connection)
            except Superseded as error:
                self._learn(error.epoch)
                raise
            except Removed as error:
                if not self._connected and error.epoch.number < self._known_epoch.epoch.number:
                    raise Superseded(self._known_epoch.epoch) from None
                self._learn(error.epoch)
                self._stop_tasks()
                raise
            finally:
                self._session = None
                self._connected = False

    def _learn(self, epoch: Epoch) -> None:
        """Take an epoch from a refusal. On a manager's node, the manager decides, because it knows whom to believe."""
        if not self._known_epoch.is_manager() and self._known_epoch.supersede(epoch):
            self.follow_epoch()

    def _stop_tasks(self) -> None:
        """Stop all tasks, and keep their containers. The cluster has replaced them, maybe with restored data."""
        wanted = [item.task for item in self._worker.tasks.values() if item.task.desired_state < TaskState.SHUTDOWN]
        self._worker.update([replace(task, desired_state=TaskState.SHUTDOWN) for task in wanted], ())
        self._worker.release(task.id for task in wanted)

    def _registration(self) -> pb.Register:
        held = self._held()
        description = replace(
            self._node.description,
            reports=(*self._node.description.reports, *self.hangs.reports),  # a hang can block the NodeWatch
            certificate_issuer=held.issuer,
            trust_root=held.trust_root,
            data_path_addr=self.data_path_addr,
            version=self._version,
        )
        return pb.Register(
            description=codec.encode(description),
            addr=self.addr,
            machine_id=self._machine_id,
        )

    # The next methods implement `worker.session.session.Handler`.

    def on_welcome(self, term: int, has_other_version: bool, epoch: int) -> None:
        if epoch < self._known_epoch.epoch.number:
            raise Superseded(self._known_epoch.epoch)
        self._known_epoch.enter(epoch)
        self._cancel_stop()
        self._leader_has_other_version = has_other_version
        self._standbys.term = 0 if has_other_version else term
        self._connected = True
        self._welcomed.set()
        self._keeper.welcomed()

    def on_info(self, info: pb.SessionInfo, timing: AgentTiming) -> None:
        if timing != self._keeper.timing:
            self._keeper.timing = timing
            self._database.put_timing(timing)
        if self._session is not None and self._timeouts.are_too_slow_for(timing.timeouts()):
            self._session.end_within(self._rng.uniform(0, timing.standby_interval))
        if self._session is not None and timing.timeouts().ping_response > TOLERANCE * self._timeouts.ping_response:
            self._session.end_within(self._rng.uniform(0, _RENEWAL_TIME))
        managers = [manager.addr for manager in info.managers if manager.addr]
        self.set_managers(managers)
        self._standbys.follow(managers, timing)
        is_drained = Availability(info.node.spec.availability) is Availability.DRAIN
        reports = self._node.description.reports  # each change of them opens a new session
        is_lossy = any(item.code in LINK_FAULTS and not item.ids for item in reports)
        self._ports.set_node_state(is_drained, is_lossy)
        self._on_info(info)

    def on_secrets_and_configs(
        self, complete: bool, items: list[SecretOrConfig], removed: list[SecretOrConfigKey]
    ) -> None:
        if complete:
            self._secrets_and_configs.replace(items)
        else:
            self._secrets_and_configs.update(items, removed)

    def on_complete(self, tasks: list[Task], running: Sequence[pb.RunningTask]) -> None:
        timestamps = {}
        for item in running:
            known = self._worker.tasks.get(item.id)
            if known is None or known.task.spec_version != item.spec_version:
                raise FailedPrecondition(f"this node lacks the current version of task {item.id}")
            timestamps[item.id] = item.status_timestamp
        self._worker.assign(tasks, kept=timestamps)
        statuses = self._worker.statuses()
        newer = [task.id for task in tasks if statuses[task.id] != task.status]
        newer += [key for key, timestamp in timestamps.items() if not _matches_listed(statuses[key], timestamp)]
        self._reporter.restart({key: statuses[key] for key in newer})

    def on_incremental(self, tasks: list[Task], removed: list[str]) -> None:
        self._worker.update(tasks, removed)

    def on_connected(self, task_ids: list[str]) -> None:
        self._worker.connect(task_ids)

    def on_draining(self, task_ids: list[str], timeouts: dict[str, int]) -> None:
        self._worker.drain(task_ids, timeouts)

    def on_released(self, task_ids: list[str]) -> None:
        self._worker.release(task_ids)

    def on_invitation(self, invitation: StreamInvitation) -> None:
        if self._streams is not None:
            self._streams.accept(invitation)

    def ports_changed(self, ack: IngressAck) -> None:
        """Call this when another program has taken or freed a published port."""
        self._ports.report(ack)

    def networks_changed(self, ack: NetworkAck) -> None:
        self._networks.report(ack)
        self._node.check_now()  # the description has the networks' problems

    async def controller(self, task_id: str) -> Controller | None:
        return await self._worker.controller(task_id)


def _matches_listed(status: TaskStatus, timestamp: int) -> bool:
    """Return whether the leader has stored `status` for a task that it has listed as running with this timestamp."""
    return status.state is TaskState.RUNNING and status.timestamp == timestamp
