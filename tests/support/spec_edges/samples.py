"""Specs that together set the fields of Docker's API 1.41 for Linux containers."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

REGISTRY = "127.0.0.1:5000"
IMAGE = f"{REGISTRY}/busybox:1"
"""Swarm tries to pull the image of each task. With this name, the attempt ends at once, on the host itself."""
USED = "used"
"""The name of the secret, the config and the network that the samples refer to."""

Json = dict[str, Any]
Kind = Literal["service", "network", "secret", "config", "node"]
_SECOND = 10**9


class Pairs(dict[str, str]):
    """A JSON object whose keys the user chooses, such as labels."""


class UsedIds(NamedTuple):
    secret: str
    config: str
    network: str


@dataclass(frozen=True)
class Sample:
    title: str
    kind: Kind
    part: Json
    """The fields to vary."""
    complete: Callable[[Json], Json] = dict
    """Returns the whole spec for these fields."""
    more: Mapping[str, list[Any]] = field(default_factory=dict)
    """By field: edge values that follow from the field's meaning, not from its type."""


def service(container: Json | None = None, task: Json | None = None, **fields: Any) -> Json:
    """Return the spec of a service whose only task ends at once. Without IPVS, Swarm needs the mode `dnsrr`."""
    container = {"Image": IMAGE, "Command": ["true"], **(container or {})}
    template = {"ContainerSpec": container, "RestartPolicy": {"Condition": "none"}, **(task or {})}
    return {"TaskTemplate": template, "EndpointSpec": {"Mode": "dnsrr"}, **fields}


def reference(noun: str, object_id: str, name: str) -> Json:
    """Return a container's reference to a `Secret` or a `Config`."""
    return {
        f"{noun}ID": object_id,
        f"{noun}Name": name,
        "File": {"Name": "file", "UID": "0", "GID": "0", "Mode": 0o444},
    }


def samples(used: UsedIds) -> list[Sample]:
    return [*_of_services(), *_of_tasks(used), *_of_containers(used), *_of_mounts(), *_of_other_objects()]


def _of_services() -> list[Sample]:
    def sample(title: str, part: Json, **more: list[Any]) -> Sample:
        return Sample(title, "service", part, lambda fields: service(**fields), more)

    def port(mode: str, number: int) -> Json:
        return {"Name": "web", "Protocol": "tcp", "TargetPort": 80, "PublishedPort": number, "PublishMode": mode}

    update = {
        "Parallelism": 2,
        "Delay": _SECOND,
        "FailureAction": "pause",
        "Monitor": _SECOND,
        "MaxFailureRatio": 0.5,
        "Order": "stop-first",
    }
    ports = {"TargetPort": [65535, 65536], "PublishedPort": [65535, 65536], "Protocol": ["udp"]}
    return [
        sample("service", {"Name": "named", "Labels": Pairs(key="value")}, Name=["a.b", "a_b", "1", "-a"]),
        sample("service", {"Mode": {"Replicated": {"Replicas": 1}}}),
        sample("service", {"Mode": {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}}),
        sample("service", {"UpdateConfig": update}, FailureAction=["rollback"]),
        sample("service", {"RollbackConfig": update}, FailureAction=["rollback"]),
        sample("service", {"EndpointSpec": {"Mode": "dnsrr", "Ports": [port("host", 8070)]}}, **ports),
        Sample("job", "service", {"UpdateConfig": {"Parallelism": 1}}, lambda f: service(Mode={"GlobalJob": {}}, **f)),
        Sample(
            "global service",
            "service",
            {"Placement": {"MaxReplicas": 0}},
            lambda fields: service(task=fields, Mode={"Global": {}}),
        ),
    ]


def _of_tasks(used: UsedIds) -> list[Sample]:
    def sample(part: Json, **more: list[Any]) -> Sample:
        return Sample("task", "service", part, lambda fields: service(task=fields), more)

    amounts = {"NanoCPUs": 10**8, "MemoryBytes": 64 << 20}
    generic = [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 1}}]
    placement = {
        "Constraints": ["node.role==manager"],
        "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}],
        "MaxReplicas": 2,
        "Platforms": [{"Architecture": "", "OS": "linux"}],
    }
    constraints = ["node.role != worker", "node.labels.a!=", "node.labels.a!=b/c:d@e", "node.ip!=x", "unknown!=x"]
    return [
        sample({"Resources": {"Limits": {**amounts, "Pids": 100}}}, MemoryBytes=[4 << 20]),
        sample({"Resources": {"Reservations": amounts}}, MemoryBytes=[4 << 20]),
        sample({"Resources": {"Reservations": {"GenericResources": generic}}}),
        sample({"RestartPolicy": {"Condition": "on-failure", "Delay": _SECOND, "MaxAttempts": 2, "Window": _SECOND}}),
        sample({"Placement": placement}, Constraints=constraints),
        sample({"Networks": [{"Target": used.network, "Aliases": ["alias"], "DriverOpts": Pairs()}]}, Aliases=["*.a"]),
        sample({"LogDriver": {"Name": "json-file", "Options": Pairs({"max-size": "1m"})}}),
        sample({"ForceUpdate": 2, "Runtime": "container"}),
    ]


def _of_containers(used: UsedIds) -> list[Sample]:
    def sample(part: Json, **more: list[Any]) -> Sample:
        return Sample("container", "service", part, lambda fields: service(fields), more)

    files = {"Name": ["../file", "./file", "/etc/a/", "/etc/../file"], "Mode": [0o1777], "UID": ["root"]}
    health = {
        "Test": ["CMD", "true"],
        "Interval": _SECOND,
        "Timeout": 30 * _SECOND,
        "Retries": 3,
        "StartPeriod": _SECOND,
    }
    server = {"Command": ["sleep", "999"], "StopGracePeriod": 1}
    dns = {"Nameservers": ["127.0.0.1"], "Search": ["example.test"], "Options": ["ndots:2"]}
    return [
        sample({"Image": IMAGE, "Command": ["true"], "Args": ["word"], "Dir": "/tmp"}, Dir=["tmp"]),
        sample({"Labels": Pairs(key="value"), "Env": ["KEY=value"]}, Env=["KEY", "=value", "KEY={{", "KEY={{.None}}"]),
        sample({"Hostname": "name", "User": "0", "Groups": ["0"], "Isolation": "default"}, Isolation=["process"]),
        sample({"Init": False, "TTY": False, "OpenStdin": False, "ReadOnly": False}),
        sample({"StopSignal": "sigterm", "StopGracePeriod": _SECOND}, StopSignal=["0", "15", "RTMIN+3", "NONE"]),
        sample({"Hosts": ["127.0.0.2 name"], "DNSConfig": dns}, Hosts=["name:127.0.0.2", "name 127.0.0.2", "::1 a"]),
        sample({"Sysctls": Pairs({"net.core.somaxconn": "1024"})}),
        sample({"CapabilityAdd": ["cap_chown"], "CapabilityDrop": ["cap_kill"]}, CapabilityAdd=["ALL", "CHOWN"]),
        sample({"Ulimits": [{"Name": "core", "Soft": 1024, "Hard": 2048}]}, Name=["as"], Soft=[-2], Hard=[-2]),
        sample({"Privileges": {"SELinuxContext": {"Disable": False, "User": "user", "Level": "s0"}}}),
        sample({"Secrets": [reference("Secret", used.secret, USED)]}, **files),
        sample({"Configs": [reference("Config", used.config, USED)]}, **files),
        Sample("container", "service", {"Healthcheck": health}, lambda fields: service(server | fields)),
    ]


def _of_mounts() -> list[Sample]:
    def sample(kind: str, part: Json, **more: list[Any]) -> Sample:
        return Sample(
            f"{kind} mount", "service", part, lambda mount: service({"Mounts": [{"Type": kind, **mount}]}), more
        )

    bind = {"Source": "/srv/host", "Target": "/data", "ReadOnly": True, "Consistency": "default"}
    volume = {"NoCopy": False, "Labels": Pairs(key="value"), "DriverConfig": {"Name": "local", "Options": Pairs()}}
    return [
        Sample("container", "service", {"Mounts": [{"Type": "tmpfs", "Target": "/data"}]}, service),
        sample(
            "bind",
            {**bind, "BindOptions": {"Propagation": "rprivate", "NonRecursive": False}},
            Target=["/", "data", "/data/", "/a/../data"],
        ),
        sample("volume", {"Source": "data", "Target": "/data", "VolumeOptions": volume}, Source=["a", "/data", "_a"]),
        sample("tmpfs", {"Source": "", "Target": "/data", "TmpfsOptions": {"SizeBytes": 1 << 20, "Mode": 0o700}}),
    ]


def _of_other_objects() -> list[Sample]:
    def network(part: Json, **more: list[Any]) -> Sample:
        return Sample("network", "network", part, lambda fields: {"Driver": "overlay", **fields}, more)

    def stored(kind: Kind) -> Sample:
        part = {"Name": "named", "Labels": Pairs(key="value"), "Data": "ZGF0YQ==", "Templating": {"Name": "golang"}}
        return Sample(kind, kind, part, more={"Name": ["a", "a.b", "_a", "a/b", USED.upper()]})

    def subnet(part: Json, **more: list[Any]) -> Sample:
        return Sample("subnet", "network", part, lambda item: {"Driver": "overlay", "IPAM": {"Config": [item]}}, more)

    flags = {"Internal": False, "Attachable": False, "Ingress": False, "EnableIPv6": False}
    options = Pairs({"com.docker.network.driver.mtu": "1400"})
    sizes = ["10.72.0.0/29", "10.72.0.0/30", "10.72.0.0/32", "10.72.0.9/24", "169.254.7.0/24", "fd00:72::/64"]
    addresses = {
        "Subnet": "10.73.0.0/24",
        "IPRange": "10.73.0.0/25",
        "Gateway": "10.73.0.1",
        "AuxiliaryAddresses": Pairs(router="10.73.0.2"),
    }
    return [
        network({"Name": "named", "Labels": Pairs(key="value")}, Name=["a", "_a", "a/b", "a:b", "host", USED.upper()]),
        network({"Scope": "swarm", "Options": options, **flags}),
        network({"IPAM": {"Driver": "default", "Options": Pairs(), "Config": [{"Subnet": "10.71.0.0/24"}]}}),
        subnet({"Subnet": "10.72.0.0/24"}, Subnet=sizes),
        Sample(
            "addresses",
            "network",
            addresses,
            lambda item: {"Driver": "overlay", "IPAM": {"Config": [item]}},
            {
                "IPRange": ["10.73.0.9/25", "10.73.0.0/23", "10.74.0.0/25"],
                "Gateway": ["10.73.0.0", "10.73.0.255", "10.74.0.1"],
            },
        ),
        stored("secret"),
        stored("config"),
        Sample(
            "node", "node", {"Name": "named", "Labels": Pairs(key="value"), "Role": "manager", "Availability": "active"}
        ),
    ]
