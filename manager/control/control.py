"""The control API's implementation on this manager's store."""

from manager.control.local.cluster import ClusterCalls
from manager.control.local.diagnosis import DiagnosisCalls
from manager.control.local.images import ImageCalls
from manager.control.local.nodes import NodeCalls
from manager.control.local.objects import ObjectCalls
from manager.control.local.releases import ReleaseCalls
from manager.control.local.routing import RoutingCalls
from manager.control.local.secrets_and_configs import SecretAndConfigCalls
from manager.control.local.services import ServiceCalls
from manager.control.local.storage import StorageCalls
from manager.control.local.streams import StreamCalls


class Control(
    ClusterCalls,
    DiagnosisCalls,
    ImageCalls,
    NodeCalls,
    ReleaseCalls,
    SecretAndConfigCalls,
    ServiceCalls,
    StorageCalls,
    StreamCalls,
    ObjectCalls,
    RoutingCalls,
):
    """Implements ControlApi without calls to the leader. On a follower, methods that change objects raise NotLeader."""
