"""Networks. Tasks contain them in another form than `/networks` has."""

from typing import NotRequired, TypedDict, final

from pyswarm.common.api.base import Driver, Labels, Meta


class Subnet(TypedDict, total=False):
    Subnet: str
    IPRange: str
    Gateway: str
    AuxiliaryAddresses: dict[str, str]


IPAM = TypedDict("IPAM", {"Driver": str | None, "Options": dict[str, str] | None, "Config": list[Subnet]}, total=False)


class NetworkSpec(TypedDict, total=False):
    """The body of `/networks/create`."""

    Name: str
    Scope: str
    Driver: str
    EnableIPv4: bool
    EnableIPv6: bool
    IPAM: IPAM
    Internal: bool
    Attachable: bool
    Ingress: bool
    ConfigFrom: dict[str, str]
    ConfigOnly: bool
    Options: dict[str, str] | None
    Labels: Labels | None


NetworkUser = TypedDict("NetworkUser", {"Name": str, "EndpointID": str, "EndpointIP": str, "Info": dict[str, str]})


class NetworkService(TypedDict):
    VIP: str
    Ports: list[str]
    LocalLBIndex: int
    Tasks: list[NetworkUser]


NetworkPeer = TypedDict("NetworkPeer", {"Name": str, "IP": str})


class NetworkUsers(TypedDict, total=False):
    Services: dict[str, NetworkService]
    Peers: list[NetworkPeer]


@final
class Network(NetworkSpec, NetworkUsers):
    Id: str
    Created: NotRequired[str]
    Containers: NotRequired[dict[str, dict[str, str]] | None]
    Error: NotRequired[str]


CreatedNetwork = TypedDict("CreatedNetwork", {"Id": str, "Warning": str})
PrunedNetworks = TypedDict("PrunedNetworks", {"NetworksDeleted": list[str] | None})
AttachedSubnet = TypedDict("AttachedSubnet", {"Subnet": str, "Range": str, "Gateway": str}, total=False)
IPAMOptions = TypedDict("IPAMOptions", {"Driver": Driver, "Configs": list[AttachedSubnet]}, total=False)


class AttachedNetworkSpec(TypedDict):
    Name: str
    Labels: Labels
    DriverConfiguration: Driver
    IPv6Enabled: NotRequired[bool]
    Internal: NotRequired[bool]
    Attachable: NotRequired[bool]
    Ingress: NotRequired[bool]
    IPAMOptions: NotRequired[IPAMOptions]
    Scope: str


class AttachedNetwork(Meta):
    Spec: AttachedNetworkSpec
    DriverState: Driver
    IPAMOptions: IPAMOptions


Attachment = TypedDict("Attachment", {"Network": AttachedNetwork, "Addresses": list[str]})
