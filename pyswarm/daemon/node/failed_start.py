"""Tells the managers why this node's daemon cannot start its services, so that users see the reason on any manager."""

import asyncio
import socket
from contextlib import suppress

import grpc

from core.codec import encode
from core.logs import logger
from core.model import NodeDescription
from proto import dispatcher_pb2 as pb
from proto.dispatcher_pb2_grpc import DispatcherStub
from pyswarm.daemon.manager_calls import call_any_manager
from pyswarm.daemon.node.keychain import load_keychain
from pyswarm.daemon.node.machine import this_machine
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.versions import PYSWARM_VERSION
from worker.database import SqliteDatabase

_CALL_SECONDS = 3.0

log = logger("node")


async def report_failed_start(state: StateDir, unlock_key: bytes, reason: str) -> bool:
    """Register the node as down because of `reason`. Return whether a manager has stored this."""
    try:
        membership, keychain = state.load(), load_keychain(state.certificates, unlock_key)
        machine = this_machine(state.machine)
        if membership is None or keychain is None or machine.is_clone:
            return False
        credentials = keychain.credentials
        description = NodeDescription(
            hostname=socket.gethostname(),
            engine_error=f"pyswarm cannot start on this node: {reason}",
            certificate_issuer=credentials.issuer,
            trust_root=credentials.trust_root,
            version=PYSWARM_VERSION,
        )
        registration = pb.Register(description=encode(description), machine_id=machine.id)
        managers = await known_managers(state, membership)
        await call_any_manager(credentials, managers, lambda channel: _register(channel, registration))
    except Exception as error:  # the cause of the failed start can also break this report
        log.debug("the managers do not know why this node cannot start", reason=str(error))
        return False
    return True


async def known_managers(state: StateDir, membership: Membership) -> list[str]:
    """Return the managers' addresses (host:port) from the disk. Call this while no agent runs."""
    database = SqliteDatabase(state.worker_database)
    try:
        return [*database.managers(), *membership.managers]
    finally:
        await database.close()


async def _register(channel: grpc.aio.Channel, registration: pb.Register) -> None:
    call = DispatcherStub(channel).Session(timeout=_CALL_SECONDS)
    try:
        with suppress(asyncio.InvalidStateError):  # the call has ended; `read` raises the reason
            await call.write(pb.AgentMessage(register=registration))
        await call.read()
    finally:
        call.cancel()
