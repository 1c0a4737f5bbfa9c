"""The request of `swarm join`."""

from core.errors import InvalidArgument
from core.model import Availability
from pyswarm.daemon.node_api import JoinRequest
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
