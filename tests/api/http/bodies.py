"""Request bodies of the Docker API that have an object at each level."""

from typing import Any

SERVICE: dict[str, Any] = {
    "Name": "web",
    "Labels": {"a": "b"},
    "TaskTemplate": {
        "ContainerSpec": {
            "Image": "busybox",
            "Labels": {"a": "b"},
            "Mounts": [
                {"Type": "bind", "Source": "/a", "Target": "/b", "BindOptions": {"Propagation": "rprivate"}},
                {
                    "Type": "volume",
                    "Source": "v",
                    "Target": "/v",
                    "VolumeOptions": {"Labels": {"a": "b"}, "DriverConfig": {"Name": "local", "Options": {"a": "b"}}},
                },
                {"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 4096}},
            ],
            "Healthcheck": {"Test": ["CMD", "true"]},
            "DNSConfig": {"Nameservers": ["10.0.0.53"]},
            "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}],
            "Sysctls": {"net.core.somaxconn": "1024"},
        },
        "Resources": {
            "Limits": {"NanoCPUs": 10**9},
            "Reservations": {
                "NanoCPUs": 10**8,
                "GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 1}}],
            },
        },
        "RestartPolicy": {"Condition": "any"},
        "Placement": {
            "Constraints": [],
            "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}],
            "Platforms": [{"OS": "linux", "Architecture": "x86_64"}],
        },
        "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}},
    },
    "Mode": {"Replicated": {"Replicas": 1}},
    "UpdateConfig": {"Parallelism": 1},
    "RollbackConfig": {"Parallelism": 1},
    "EndpointSpec": {"Mode": "vip", "Ports": [{"TargetPort": 80, "PublishedPort": 8080}]},
}
CLUSTER: dict[str, Any] = {
    "Labels": {"a": "b"},
    "Orchestration": {"TaskHistoryRetentionLimit": 5},
    "Raft": {"SnapshotInterval": 10000},
    "Dispatcher": {"HeartbeatPeriod": 10**9},
    "CAConfig": {"NodeCertExpiry": 7776 * 10**12},
    "TaskDefaults": {"LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}}},
}
NODE: dict[str, Any] = {"Labels": {"a": "b"}, "Role": "manager", "Availability": "active"}
INIT: dict[str, Any] = {"ListenAddr": "0.0.0.0:2377", "Spec": CLUSTER}
JOIN: dict[str, Any] = {"RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": "x"}
