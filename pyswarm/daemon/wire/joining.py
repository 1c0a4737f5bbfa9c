"""The requests of `swarm join` and `reconnect`."""

from core.errors import InvalidArgument
from core.model import Availability
from pyswarm.daemon.node_api import JoinRequest, ReconnectRequest
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.names import AVAILABILITIES


def read_join(body: object) -> JoinRequest:
    fields = Fields(body)
    request = JoinRequest(
        listen_addr=fields.text("ListenAddr"),
        advertise_addr=fields.text("AdvertiseAddr"),
        data_path_addr=fields.text("DataPathAddr"),
        remote_addrs=fields.texts("RemoteAddrs"),
        join_token=fields.text("JoinToken"),
        availability=fields.choice("Availability", AVAILABILITIES, Availability.ACTIVE),
    )
    if not request.remote_addrs:
        raise InvalidArgument("RemoteAddrs must name at least one manager, as HOST:PORT")
    return request


def read_reconnect(body: object) -> ReconnectRequest:
    fields = Fields(body)

    def given(key: str) -> str | None:
        return fields.text(key) if fields.has(key) else None

    request = ReconnectRequest(
        managers=fields.texts("RemoteAddrs"),
        listen_addr=given("ListenAddr"),
        advertise_addr=given("AdvertiseAddr"),
        data_path_addr=given("DataPathAddr"),
    )
    if request == ReconnectRequest():
        raise InvalidArgument("no address was given: name the managers' addresses, or a new address of this node")
    return request
