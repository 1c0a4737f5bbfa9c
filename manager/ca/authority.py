"""Issue certificates to nodes. Followers forward join requests to the leader."""

import asyncio
from collections.abc import Callable

import grpc

from core.clock import Clock
from core.errors import NotLeader, Unavailable
from core.ids import IdSource
from core.logs import logger
from core.ports import DATA_PATH_PORT
from core.transport.rpc import error_of
from identity.credentials import Credentials
from identity.model import MANAGER_NAME
from manager.ca.signing import Issued, admit, parse_availability, reissue, renew, replace_invalid
from manager.rules.encryption import check_encryption
from manager.rules.node_addresses import check_joining
from manager.state.replicator import Replicator
from manager.state.store import Transaction, View
from proto import ca_pb2 as pb
from proto.ca_pb2_grpc import NodeCAStub
from raft import Consensus

log = logger("manager.ca")

_FORWARD_SECONDS = 10.0


class Authority:
    """Issues certificates to nodes. `clock` is the wall clock.

    `read_log` blocks, and returns the state after all entries of this manager's Raft log, committed or not.
    """

    def __init__(
        self,
        store: View,
        replicator: Replicator,
        consensus: Consensus,
        credentials: Credentials,
        clock: Clock,
        ids: IdSource,
        read_log: Callable[[], View],
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._consensus = consensus
        self._credentials = credentials
        self._clock = clock
        self._ids = ids
        self._read_log = read_log

    @property
    def root(self) -> bytes:
        """The root certificate (PEM).

        Raises Unavailable if this manager has not received the cluster's state yet.
        """
        if self._store.cluster is None:
            raise Unavailable("this manager has not received the cluster's state yet; try again")
        return self._store.cluster.root_ca.cert

    @property
    def data_path_port(self) -> int:
        cluster = self._store.cluster
        return 0 if cluster is None else cluster.data_path_port or DATA_PATH_PORT

    async def join(self, request: pb.IssueCertificateRequest) -> pb.IssueCertificateResponse:
        """Admit a new node. On a follower, forward the request to the leader."""
        try:
            return await self.issue(request)
        except NotLeader as error:
            if not error.leader:
                raise
            return await self._forward(error.leader, request)

    async def issue(self, request: pb.IssueCertificateRequest) -> pb.IssueCertificateResponse:
        """Admit a new node. Raises NotLeader on a follower, and the errors of `admit` and of the replicator."""
        availability = parse_availability(request.availability)
        node_id = self._ids()

        def decide(tx: Transaction) -> Issued:
            issued = admit(tx, request.token, request.csr, availability, node_id, self._clock.now())
            if request.HasField("addresses"):  # after the check of the token, because the errors name other nodes
                check_joining(tx, request.addresses.data_path, request.addresses.of_host)
                check_encryption(tx, request.addresses.encryption_problem)
            return issued

        return await self._issue_in_transaction(decide)

    async def renew(self, node_id: str, csr: bytes) -> pb.IssueCertificateResponse:
        """Renew the certificate of the node `node_id`. Raises NotLeader on a follower."""
        return await self._issue_in_transaction(lambda tx: renew(tx, node_id, csr, self._clock.now()))

    async def replace_invalid(self, request: pb.ReplaceCertificateRequest) -> pb.IssueCertificateResponse:
        """Renew a certificate that is outside its validity. Raises NotLeader, and the errors of `replace_invalid`."""
        return await self._issue_in_transaction(
            lambda tx: replace_invalid(
                tx, request.certificate, request.csr, request.signature, request.token, self._clock.now()
            )
        )

    async def renew_own(self, csr: bytes) -> pb.IssueCertificateResponse:
        """Renew this manager's own certificate.

        Raises NotLeader on a follower with a valid certificate. A manager whose certificate is outside its validity
        issues a new one itself.
        """
        held = self._credentials
        if held.is_valid_at(self._clock.now()):
            return await self.renew(held.identity.node_id, csr)
        # After a start, the store has only the last snapshot, or nothing, until there is a leader.
        view = self._store if self._consensus.leadership.leader_addr else await asyncio.to_thread(self._read_log)
        return _response(reissue(view, held.identity.node_id, csr, self._clock.now(), held.expires_at))

    async def _issue_in_transaction(self, decision: Callable[[Transaction], Issued]) -> pb.IssueCertificateResponse:
        leadership = self._consensus.leadership
        if not leadership.is_leader:
            raise NotLeader(leadership.leader_addr)
        issued = await self._replicator.update(decision)
        log.info("certificate issued", node=issued.node_id, role=issued.role.name.lower())
        return _response(issued)

    async def _forward(self, leader: str, request: pb.IssueCertificateRequest) -> pb.IssueCertificateResponse:
        async with self._credentials.channel(leader, MANAGER_NAME) as channel:
            try:
                return await NodeCAStub(channel).ForwardIssue(request, timeout=_FORWARD_SECONDS)
            except grpc.aio.AioRpcError as failure:
                raise error_of(failure) from None


def _response(issued: Issued) -> pb.IssueCertificateResponse:
    return pb.IssueCertificateResponse(
        node_id=issued.node_id,
        role=issued.role,
        cluster_id=issued.cluster_id,
        certificate=issued.certificate,
        root=issued.root,
    )
