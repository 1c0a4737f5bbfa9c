"""The node's state as the local API shows it, and the operations that change it: init, join, leave, unlock, restore.

Operations that only managers need are imported when they are called, because they load the manager's modules.
"""

import asyncio
from collections.abc import AsyncIterable, Awaitable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

from core.changes import Changes
from core.errors import LEAVE_DELETES, FailedPrecondition, InvalidArgument, PyswarmError, Unavailable
from core.faults import describe
from core.late_imports import import_late
from core.linux.filesystems import Space
from core.logs import logger
from core.model import BackupSnapshot, Role
from identity.files import Locked
from identity.unlock import parse_unlock_key
from ingress.client import end_relay
from pyswarm.daemon.attachments.service import NodeAttachments
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.addresses import (
    NodeAddresses,
    interface_addresses,
    links_in,
    lost_address,
    node_addresses,
    remember_interfaces,
    without_alias,
)
from pyswarm.daemon.node.beside_swarm import with_listen_port
from pyswarm.daemon.node.clones import CLONE, COPIED_VOLUMES, CloneGuard, MustNotStart
from pyswarm.daemon.node.engine import engine_info
from pyswarm.daemon.node.failed_start import report_failed_start
from pyswarm.daemon.node.joining import join_cluster
from pyswarm.daemon.node.keychain import load_keychain
from pyswarm.daemon.node.leaving import last_copies_warning, leave_warning, remaining_copies, take_down, wipe_state
from pyswarm.daemon.node.member import Member
from pyswarm.daemon.node.reconnecting import save_addresses
from pyswarm.daemon.node.rejoining import join_again, may_join_again, wait_for_session
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import (
    AlreadyInSwarm,
    InitRequest,
    JoinRequest,
    LocalImages,
    LocalNode,
    LocalState,
    NotInSwarm,
    NotLocked,
    NotManager,
    ReconnectRequest,
    RecoveryPlan,
    RecoveryRequest,
    RestoreRequest,
    SwarmLocked,
)
from worker.executor.backend import Backend
from worker.network.events import on_routing_change
from worker.network.state import KnownNetwork
from worker.session.known_epoch import KnownEpoch
from worker.usage.meter import Meter
lazy from manager.control.api import ControlApi
lazy from manager.server.manager import Manager
lazy from manager.state.backup import BlobData
lazy from manager.state.store import View
lazy from manager.streams.node_streams import Streams
lazy from pyswarm.daemon.node.bootstrap import create_cluster
lazy from pyswarm.daemon.node.recovery import force_new_cluster, has_lost_quorum, restore, spooled
lazy from pyswarm.daemon.node.stored_backups import read_snapshots
lazy from pyswarm.daemon.node.target_recovery import read_plan, recover

_RESUME_RETRY = 5.0
_QUIET_ATTEMPTS = 3
"""The number of failed starts that are not reported to the managers. A report makes them replace the node's tasks."""
_ADDRESS_SECONDS = 2.0
"""Seconds from a change of the machine's network to the check of its addresses, and between two checks. A new address
is used after two checks in a row have found it. With the default heartbeat, the node can be down after ten seconds."""
_RECHECK_SECONDS = 60.0
"""The longest wait for such a change. No event tells that a manager's host name has a new address."""
_CLONE_SECONDS = 2.0
_RECONNECT_SECONDS = 10.0
_NO_LEADER_YET = (
    "this node has not reached a leader yet, and keeps trying. The managers elect one when most of them know each "
    "other's addresses; `pyswarm info` shows what this node has tried"
)
_STARTING = "the manager is starting; try again in a moment"


log = logger("node")


class LocalNodeApi:
    """Implements `api.ports.NodeApi`. In a cluster, a `Member` runs the node's agent and manager.

    Operations that change the node's membership run one at a time.
    """

    def __init__(self, config: DaemonConfig, state: StateDir) -> None:
        self._config = config
        self._state = state
        self._member: Member | None = None
        self.changes = Changes()
        """Those of the node's membership, and of its Member."""
        self._address_check_due = asyncio.Event()
        self._guard = CloneGuard(config, state)
        self._error = ""
        self._pending = False
        self._locked = False
        self._unlock_key = b""
        """The key with which the next Member decrypts the keys on disk. Empty if `autolock` is off."""
        self._change_lock = asyncio.Lock()
        self._resuming: asyncio.Task[None] | None = None

    @property
    def engine_url(self) -> str:
        return self._config.executor_url

    @property
    def backend(self) -> Backend | None:
        return self._member.backend if self._member is not None else None

    @property
    def build_folder(self) -> Path:
        return self._state.builds

    @property
    def audit_folder(self) -> Path:
        return self._state.audit

    @property
    def manager(self) -> Manager | None:
        return self._member.manager if self._member is not None else None

    @property
    def connected(self) -> bool:
        return self._member is not None and self._member.connected

    @property
    def early_ends(self) -> Mapping[str, int]:
        return self._member.early_ends if self._member is not None else {}

    @property
    def evictions(self) -> Mapping[str, int]:
        return dict(self._member.evictions) if self._member is not None else {}

    @property
    def kills(self) -> Mapping[str, int]:
        return self._member.kills if self._member is not None else {}

    @property
    def repairs(self) -> Mapping[str, int]:
        return self._member.repairs.counts if self._member is not None else {}

    @property
    def blocked_peers(self) -> int:
        found = self.status().data_path
        return found.blocked if found is not None else 0

    @property
    def disks(self) -> Mapping[Path, Space]:
        return self._member.disks.spaces if self._member is not None else {}

    @property
    def meter(self) -> Meter | None:
        return self._member.meter if self._member is not None else None

    async def resume(self) -> None:
        """Start the node's Member again after a restart of the daemon, if the node belongs to a cluster.

        Retry after failures, until the node leaves its cluster. On a locked manager, return at once: `unlock` starts
        the Member later.
        """
        reported = ""
        for attempt in count():
            async with self._change_lock:
                try:
                    await self._resume()
                    self._error = ""
                    return
                except Locked as error:
                    if not self._locked:
                        log.warning("this manager is locked", advice=error.message)
                    self._locked = True
                    return
                except Exception as error:
                    reason = describe(error)
                    if reason != self._error:
                        bug = None if isinstance(error, PyswarmError | OSError) else error
                        log.error("the node cannot rejoin its cluster yet; retrying", reason=reason, exc_info=bug)
                    self._error = reason
                    is_failure = not isinstance(error, MustNotStart)
                is_due = is_failure and attempt >= _QUIET_ATTEMPTS and reason != reported
                if is_due and await report_failed_start(self._state, self._unlock_key, reason):
                    reported = reason
            await asyncio.sleep(_RESUME_RETRY)

    async def _resume(self) -> None:
        membership = self._state.load()
        if membership is None or self._member is not None:
            return
        keychain = load_keychain(self._state.certificates, self._unlock_key)
        if keychain is None:
            raise FailedPrecondition(
                f"{self._state.certificates} holds no certificate; run `pyswarm leave --force`, then join again. "
                f"{LEAVE_DELETES}"
            )
        self._locked = False
        self._check_addresses(membership)
        await self._guard.check(membership, keychain.credentials)
        member = Member(self._config, self._state, membership, keychain.credentials, keychain)
        await self._start(member, member.resume())

    def _check_addresses(self, membership: Membership) -> None:
        """Raise InvalidArgument, with the remedy for a member, if this node cannot choose its addresses."""
        try:
            node_addresses(self._config, self._state, membership)
        except InvalidArgument as error:
            lost = lost_address(self._config, self._state, membership)
            raise InvalidArgument(lost or f"{error.message}; `pyswarm reconnect` sets this node's addresses") from None

    async def follow_address(self) -> None:
        """Watch this machine's addresses until cancelled. If an address of the node changes, reconnect to the cluster
        with the new one.

        Containers and published ports are not affected.
        """
        seen: NodeAddresses | None = None
        while True:
            await asyncio.sleep(_ADDRESS_SECONDS)
            self._address_check_due.clear()
            with on_routing_change(self._address_check_due.set):
                seen = await self._check_address(seen)
                if seen is None:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(_RECHECK_SECONDS):
                            await self._address_check_due.wait()

    async def _check_address(self, before: NodeAddresses | None) -> NodeAddresses | None:
        """Return this node's addresses if one has changed. Reconnect if the last check has found the same `before`."""
        async with self._change_lock:
            now = await self._new_addresses()
            if self._member is None or now is None or now != before:
                return now
            log.warning("this node's address has changed", before=str(self._member.addresses), now=str(now))
            self._error = f"this node has the new address {now}; it is connecting to the cluster again"
            await self._stop_member()
        await self.resume()
        return now

    async def stop_if_cloned(self) -> None:
        """Stop all of the node whenever the leader refuses its session as that of a clone. Run until cancelled."""
        await self.changes.repeat(self._stop_clone, _CLONE_SECONDS)

    async def _stop_clone(self) -> None:
        async with self._change_lock:
            if self._member is None or not self._member.is_clone:
                return
            self._error = CLONE
            log.error("this node stops", reason=CLONE)
            await self._stop_member()
            await self._guard.shut_out()
        await self.resume()

    async def _new_addresses(self) -> NodeAddresses | None:
        """Return this node's addresses if one has changed; else None. Report an address that is lost."""
        if self._member is None:
            return None
        used = self._member.addresses
        try:
            membership = self._state.load()
            if membership is None:
                return None
            arguments = self._config, self._state, membership
            with suppress(OSError):  # the node follows its addresses on a full disk too
                await asyncio.to_thread(remember_interfaces, *arguments, used)
            self._member.set_address_problem(await asyncio.to_thread(lost_address, *arguments))
            now = await asyncio.to_thread(node_addresses, *arguments)
        except PyswarmError, OSError:
            return None  # no address is available at the moment
        return now if now != used else None

    async def reconnect(self, request: ReconnectRequest) -> Sequence[str]:
        async with self._change_lock:
            membership = self._state.load()
            if membership is None:
                raise NotInSwarm
            try:
                await asyncio.to_thread(save_addresses, self._config, self._state, membership, request, self.connected)
            except OSError as error:
                raise self._disk_failed(error) from error
            if self._locked:
                return [SwarmLocked().message]
            if self._member is not None:  # otherwise, `resume` is running and reads the addresses at its next attempt
                self._error = "this node has new addresses; it is connecting to the cluster again"
                await self._stop_member()
                self._resuming = asyncio.create_task(self.resume())
        with suppress(TimeoutError):
            async with asyncio.timeout(self._config.timeout_factor * _RECONNECT_SECONDS):
                await wait_for_session(lambda: self.connected, self._config.timeout_factor)
        return [] if self.connected else [self.status().error or _NO_LEADER_YET]

    async def init(self, request: InitRequest) -> str:
        await import_late("pyswarm.daemon.node.bootstrap")
        request = _without_aliases(request)
        async with self._change_lock:
            if request.force_new_cluster:
                return await self._force_new_cluster(request)
            self._check_in_no_cluster()
            return await self._start_new_member(create_cluster(self._config, self._state, request))

    async def join(self, request: JoinRequest) -> None:
        async with self._change_lock:
            if self._locked or not may_join_again(self._member, self._guard):
                self._check_in_no_cluster()
                await self._start_new_member(join_cluster(self._config, self._state, _without_aliases(request)))
                return
            try:
                await join_again(self._state, self._member, self._guard, self._unlock_key, request)
            except OSError as error:
                raise self._disk_failed(error) from error
        await wait_for_session(lambda: self.connected, self._config.timeout_factor)

    async def restore(self, request: RestoreRequest, backup: AsyncIterable[bytes]) -> str:
        """Restore the cluster from `backup` and return the new node's id.

        Other operations are possible while the backup is uploaded.
        """
        await import_late("pyswarm.daemon.node.recovery")
        request = replace(request, advertise_addr=without_alias(request.advertise_addr))
        request = with_listen_port(request, await self.engine_info())
        self._check_in_no_cluster()
        try:
            async with spooled(backup, self._state.path) as file, self._change_lock:
                self._check_in_no_cluster()
                return await self._start_new_member(restore(self._config, self._state, request, file))
        except OSError as error:
            raise self._disk_failed(error) from error

    async def plan_recovery(self, request: RecoveryRequest) -> RecoveryPlan:
        await import_late("pyswarm.daemon.node.target_recovery")
        async with self._change_lock:
            self._check_in_no_cluster()
            try:
                return await read_plan(self._state, request)
            except OSError as error:
                raise self._disk_failed(error) from error

    async def recover(self, request: RecoveryRequest) -> str:
        await import_late("pyswarm.daemon.node.target_recovery")
        request = replace(request, advertise_addr=without_alias(request.advertise_addr))
        request = with_listen_port(request, await self.engine_info())
        async with self._change_lock:
            self._check_in_no_cluster()
            return await self._start_new_member(recover(self._config, self._state, request))

    async def stored_backups(self, target: str, name: str) -> Sequence[BackupSnapshot]:
        await import_late("pyswarm.daemon.node.stored_backups")
        return await read_snapshots(self._running_manager().store, target, name, self._state.restic_cache)

    async def leave(self, force: bool) -> Sequence[str]:
        async with self._change_lock:
            if self._member is None and not self._error and not self._locked:
                raise NotInSwarm
            if self._locked and not force:
                raise SwarmLocked
            if self._member is not None:
                if self._member.manager is not None and not force:
                    raise Unavailable(leave_warning(self._member.manager))
                if not force and (images := self._member.images.last_copies()):
                    raise Unavailable(last_copies_warning(images))
                await self._member.leave()
                self._set_member(None)
            else:
                await take_down(self._config, self._state)
            was_clone = self._guard.is_clone
            wipe_state(self._state)
            self._error, self._locked, self._unlock_key = "", False, b""
            log.info("the node left its cluster")
            return [COPIED_VOLUMES] if was_clone else await remaining_copies(self._config, self._state)

    async def stop(self) -> None:
        """Stop the agent and the manager. Containers and published ports are not affected."""
        if self._resuming is not None:
            self._resuming.cancel()
            await asyncio.gather(self._resuming, return_exceptions=True)
        if self._member is not None:
            await self._member.stop()

    def status(self) -> LocalNode:
        member = self._member
        if self._locked:
            return LocalNode(state="locked", error=SwarmLocked().message)
        if member is None:
            state: LocalState = "error" if self._error else "pending" if self._pending else "inactive"
            return LocalNode(state=state, error=self._error)
        return LocalNode(
            node_id=member.identity.node_id,
            addr=member.addresses.advertised.host,
            state="error" if member.error else "active",
            is_manager=member.manager is not None,
            remote_managers=member.managers,
            error=member.error,
            warnings=member.warnings,
            join_progress=member.join_progress,
            data_path=member.data_path,
            homes=member.volumes.homes,
            disk_hang=member.disk_hang(),
        )

    def link_addresses(self) -> dict[str, str]:
        return {name: addresses[0] for name, addresses in links_in(interface_addresses()).items()}

    def networks(self) -> tuple[KnownNetwork, ...]:
        return self._member.networks if self._member is not None else ()

    def control(self) -> ControlApi:
        return self._running_manager().control

    def view(self) -> View | None:
        return self.manager.store if self.manager is not None else None

    def streams(self) -> Streams:
        return self._running_manager().streams

    def images(self) -> LocalImages:
        if self._member is None:
            raise NotManager(in_swarm=False)
        return self._member.images

    def attachments(self) -> NodeAttachments | None:
        return self._member.attachments if self._member is not None else None

    def volume_removal(self, name: str) -> AbstractAsyncContextManager[None]:
        return self._member.volumes.user_removal(name) if self._member is not None else nullcontext()

    async def backup(self, passphrase: str, blobs: Sequence[BlobData] = ()) -> Iterator[bytes]:
        return await self._running_manager().backup(passphrase, blobs)

    async def unlock(self, key: str) -> None:
        async with self._change_lock:
            if not self._locked:
                if self._member is not None and self._member.identity.role is Role.MANAGER:
                    raise NotLocked
                raise NotManager(in_swarm=self._member is not None)
            self._unlock_key = parse_unlock_key(key)
            try:
                await self._resume()
            except Locked as error:
                raise InvalidArgument(f"swarm could not be unlocked: invalid key provided: {error.message}") from None
            except Exception as error:
                self._error = describe(error)
                self._resuming = asyncio.create_task(self.resume())
                raise
            log.info("this manager is unlocked")
            if self._member is not None:
                await self._member.wait_for_role()

    def _running_manager(self) -> Manager:
        self._check_not_removed()
        if self.manager is not None:
            return self.manager
        if self._locked:
            raise SwarmLocked
        member = self._member
        if self._error or (member is not None and member.identity.role is Role.MANAGER):
            raise Unavailable(f"this node cannot serve the request: {self.status().error or _STARTING}")
        raise NotManager(in_swarm=member is not None)

    async def engine_info(self) -> Mapping[str, Any]:
        return await engine_info(self.engine_url)

    def _check_not_removed(self) -> None:
        """Raise Unavailable if the cluster has removed this node.

        Without this check, requests could fail with a "no quorum" error, which hides the real reason.
        """
        if self._member is not None and self._member.removal:
            raise Unavailable(f"this node cannot serve the request: {self._member.removal}")

    def _check_in_no_cluster(self) -> None:
        if self._locked:
            raise SwarmLocked
        if self._member is not None or self._error:
            raise AlreadyInSwarm

    async def _start_new_member(self, new_member: Awaitable[Member]) -> str:
        """Start the Member that `new_member` returns, and return the node's id. After a failure, delete the state."""
        self._pending = True
        try:
            wipe_state(self._state)  # a crash may have left the state of an unfinished attempt
            member = await new_member
            await self._start(member, member.enter())
        except OSError as error:
            await self._undo_start()
            raise self._disk_failed(error) from error
        except BaseException:
            await self._undo_start()
            raise
        finally:
            self._pending = False
        return member.identity.node_id

    async def _undo_start(self) -> None:
        try:
            await end_relay(self._state.relay_socket)
        finally:
            wipe_state(self._state)

    async def _force_new_cluster(self, request: InitRequest) -> str:
        """Make this node the only manager of its cluster.

        If that fails, start the Member again from the state on disk.
        """
        await import_late("pyswarm.daemon.node.recovery")
        if self._locked:
            raise SwarmLocked
        if not KnownEpoch(self._state.epoch).is_superseded:  # then its log may be all that is left of the cluster
            self._check_not_removed()
        was_running = self._member is not None
        unlock_key = self._unlock_key if self._member is None else self._member.keychain.unlock_key
        quorum_lost = was_running and await has_lost_quorum(lambda: self.manager)
        try:
            member = await force_new_cluster(
                self._config, self._state, request, self._stop_member, quorum_lost, unlock_key
            )
            await self._start(member, member.enter())
        except Exception as error:
            if was_running and self._member is None:
                self._error = describe(error)  # not empty, so `_check_in_no_cluster` refuses a join
                self._resuming = asyncio.create_task(self.resume())
            if isinstance(error, OSError):
                raise self._disk_failed(error) from error
            raise
        self._error = ""
        log.warning("this node is the only manager now: its cluster had lost its quorum")
        return member.identity.node_id

    def _disk_failed(self, error: OSError) -> Unavailable:
        return Unavailable(f"{error}: make space on the disk that holds {self._state.path}, or repair the disk")

    def _set_member(self, member: Member | None) -> None:
        self._member = member
        self._address_check_due.set()
        self.changes.notify()

    async def _stop_member(self) -> None:
        if self._member is not None:
            self._unlock_key = self._member.keychain.unlock_key
            await self._member.stop()
            self._set_member(None)

    async def _start(self, member: Member, starting: Awaitable[None]) -> None:
        self._guard.accept()
        member.changes.listeners.append(self.changes.notify)
        self._set_member(member)
        try:
            await starting
        except BaseException:
            self._set_member(None)
            await member.stop()
            raise


def _without_aliases[Request: (InitRequest, JoinRequest)](request: Request) -> Request:
    advertised, data_path = without_alias(request.advertise_addr), without_alias(request.data_path_addr)
    return replace(request, advertise_addr=advertised, data_path_addr=data_path)
