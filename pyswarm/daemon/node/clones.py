"""Keeps a copy of a node's disk from acting as that node. manager.dispatcher.clones has the leader's part.

On new hardware, the node asks the leader before it starts anything. Refusing its session would not suffice: the clone
of a sole manager would lead a second cluster, and any clone has the keys of the node's tunnel.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import grpc

from core.errors import AlreadyExists, FailedPrecondition, PyswarmError
from core.logs import logger
from identity.credentials import Credentials
from proto import dispatcher_pb2 as pb
from proto.dispatcher_pb2_grpc import DispatcherStub
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.manager_calls import call_any_manager
from pyswarm.daemon.node.addresses import own_address
from pyswarm.daemon.node.failed_start import known_managers
from pyswarm.daemon.node.leaving import take_down
from pyswarm.daemon.node.machine import Machine, load_machine, save_machine, this_machine
from pyswarm.daemon.node.state import Membership, StateDir

CLONE = (
    "this machine is a clone of a node, and runs nothing. To use it as a new server, run `pyswarm leave` here. If it "
    "replaces the original, switch that off and run `pyswarm join` here, or `pyswarm init --force-new-cluster` if "
    "that was the only manager"
)
COPIED_VOLUMES = "this machine's volumes are outdated copies of the original's: delete them before it joins again"
_CALL_SECONDS = 3.0
_ATTEMPTS = 3
"""Without a leader's response to this many attempts, the node starts, because a quorum may need it."""

log = logger("node")


class MustNotStart(FailedPrecondition):
    """This machine is a clone, or may be one."""


class CloneGuard:
    def __init__(self, config: DaemonConfig, state: StateDir) -> None:
        self._config = config
        self._state = state
        self._unanswered = 0

    @property
    def is_clone(self) -> bool:
        saved = load_machine(self._state.machine)
        return saved is not None and saved.is_clone

    async def check(self, membership: Membership, credentials: Credentials) -> None:
        """Raise MustNotStart unless the node may start on this machine."""
        saved = load_machine(self._state.machine)
        machine = this_machine(self._state.machine)
        if saved is None or (saved.id == machine.id and not machine.is_clone):
            return
        managers = await known_managers(self._state, membership)
        if machine.is_clone:
            with suppress(PyswarmError):  # the call only lets the leader report this clone
                await self._ask(membership, credentials, managers, machine)
            raise MustNotStart(CLONE)
        try:
            await self._ask(membership, credentials, managers, machine)
        except AlreadyExists:
            await self.shut_out()
            raise MustNotStart(CLONE) from None
        except FailedPrecondition as error:
            self._unanswered = 0
            raise MustNotStart(error.message) from None
        except PyswarmError:
            self._unanswered += 1
            if self._unanswered < _ATTEMPTS:
                raise MustNotStart("this node is on new hardware, and checks whether it also runs elsewhere") from None

    def accept(self) -> None:
        """Record that the node runs on this machine."""
        self._unanswered = 0
        self._save(is_clone=False)

    async def shut_out(self) -> None:
        """Record that this machine is a clone, and remove its containers and networks. No Member may run."""
        self._save(is_clone=True)
        await take_down(self._config, self._state)

    async def take_over(self, membership: Membership, credentials: Credentials) -> None:
        """Let this clone continue the node. Raises FailedPrecondition unless the node is down, and OSError."""
        machine = replace(this_machine(self._state.machine), is_clone=False)
        try:
            await self._ask(membership, credentials, membership.managers, machine)
        except (AlreadyExists, FailedPrecondition) as error:
            raise FailedPrecondition(
                f"{error.message}. To join as a new node, run `pyswarm leave` first. To replace the original, switch "
                "it off, and wait until `pyswarm node ls` shows it as down"
            ) from None
        save_machine(self._state.machine, machine)

    def _save(self, is_clone: bool) -> None:
        try:
            save_machine(self._state.machine, replace(this_machine(self._state.machine), is_clone=is_clone))
        except OSError as error:  # a full disk must not keep the node from starting
            log.warning("cannot save which machine this is", reason=str(error))

    async def _ask(
        self, membership: Membership, credentials: Credentials, managers: Sequence[str], machine: Machine
    ) -> None:
        addr = own_address(self._config, self._state, membership).host
        request = pb.CheckMachineRequest(machine_id=machine.id, addr=addr, is_clone=machine.is_clone)

        async def call(channel: grpc.aio.Channel) -> None:
            await DispatcherStub(channel).CheckMachine(request, timeout=self._config.timeout_factor * _CALL_SECONDS)

        def is_decision(error: PyswarmError) -> bool:
            return isinstance(error, AlreadyExists | FailedPrecondition)

        await call_any_manager(credentials, managers, call, is_decision)
