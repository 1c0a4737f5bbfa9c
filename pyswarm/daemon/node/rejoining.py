"""Handles `join` on a node that is in the cluster already: it continues as the same node.

The node gets the address of a manager, and a new certificate if its own has expired.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from core.errors import PermissionDenied, Unavailable
from core.model import Role
from identity.credentials import Credentials
from identity.tokens import parse_token
from pyswarm.daemon.node import enrollment
from pyswarm.daemon.node.addresses import bootstrap_address
from pyswarm.daemon.node.clones import CloneGuard
from pyswarm.daemon.node.joining import remotes_of
from pyswarm.daemon.node.keychain import load_keychain
from pyswarm.daemon.node.member import Member
from pyswarm.daemon.node.renewal import ask_for_replacement
from pyswarm.daemon.node.state import StateDir
from pyswarm.daemon.node_api import AlreadyInSwarm, JoinRequest

_SESSION_SECONDS = 30.0


def may_join_again(member: Member | None, guard: CloneGuard) -> bool:
    """Return whether the node is a clone, has no valid certificate, or is a worker that reaches no leader."""
    if member is None:
        return guard.is_clone
    if member.removal or member.is_clone:
        return False
    is_lost_worker = member.identity.role is Role.WORKER and not member.connected
    return is_lost_worker or not member.renewer.has_valid_certificate


async def join_again(
    state: StateDir, member: Member | None, guard: CloneGuard, unlock_key: bytes, request: JoinRequest
) -> None:
    """Give the node the request's manager. Containers are not affected. Raises PyswarmError and OSError."""
    membership = state.load()
    keychain = member.keychain if member else load_keychain(state.certificates, unlock_key)
    if membership is None or keychain is None:
        raise AlreadyInSwarm
    manager = await _own_manager(request, keychain.credentials)
    membership = replace(membership, managers=(manager,))
    if member is None:  # `LocalNodeApi.resume` starts the Member at its next attempt
        await guard.take_over(membership, keychain.credentials)
    elif not member.renewer.has_valid_certificate:
        token = request.join_token.strip()
        await member.renewer.renew_with(partial(ask_for_replacement, keychain.credentials, [manager], token))
    state.save(membership)
    if member is not None:
        member.add_manager(manager)


async def wait_for_session(is_connected: Callable[[], bool], timeout_factor: int) -> None:
    try:
        async with asyncio.timeout(timeout_factor * _SESSION_SECONDS):
            while not is_connected():  # noqa: ASYNC110  # the Member may not exist yet
                await asyncio.sleep(0.1)
    except TimeoutError:
        raise Unavailable("this node has saved the address, but has no session yet: see `pyswarm info`") from None


async def _own_manager(request: JoinRequest, credentials: Credentials) -> str:
    """Return the first of the request's managers (host:port) that answers.

    Raises AlreadyInSwarm if it belongs to another cluster, Unavailable if none answers, and InvalidArgument.
    """
    parse_token(request.join_token.strip())  # only an expired certificate needs the token
    failures = []
    for remote in remotes_of(request):
        try:
            async with asyncio.timeout(enrollment.TIMEOUT):
                await enrollment.check_certificate_chain(bootstrap_address(remote), credentials.bundle.root)
            return remote
        except PermissionDenied:
            raise AlreadyInSwarm from None
        except Unavailable as error:
            failures.append(error.message)
        except TimeoutError:
            failures.append(f"{remote} does not answer")
    raise Unavailable(f"this node is already part of a swarm, and keeps its managers: {'; '.join(failures)}")
