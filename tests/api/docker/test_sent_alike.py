"""`pyswarm` and `docker` send the same requests for the same arguments."""

import json
import re
import shlex
import subprocess
from typing import Any

import pytest

from pyswarm.cli.parsing.usage import UNSUPPORTED_FLAGS
from tests.api.docker.sent_cases import CASES
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.fakes.recording_daemon import RecordingDaemon, Request, recording

IDS = {"secret": {"db": "s" * 25, "key": "t" * 25}, "config": {"site": "c" * 25, "motd": "d" * 25}}
NETWORKS = {"host": "h" * 64, "bridge": "b" * 64, "back": "2" * 25, "front": "1" * 25}
DIGEST = f"sha256:{'a' * 64}"
POINTERS = (
    *("Init", "Replicas", "MaxConcurrent", "TotalCompletions", "MaxAttempts", "StopGracePeriod", "KeepOldSnapshots"),
    *("TaskHistoryRetentionLimit", "Replicated", "Global", "ReplicatedJob", "GlobalJob"),
)
"""Fields for which an empty value differs from a missing one."""
UNORDERED = frozenset({"Env", "Secrets", "Configs", "GenericResources", "Mounts", "Ulimits", "Ports", "Config"})
"""Lists whose order does not matter."""
DEFAULTS = {
    "registryAuthFrom": "spec",
    "rotateManagerToken": "false",
    "rotateManagerUnlockKey": "false",
    "rotateWorkerToken": "false",
}
"""Default values of the API's query parameters."""


def full_container() -> dict[str, Any]:
    """Return a container with at least one item in every list.

    After a change to one DNS list, Docker's command sorts all DNS lists, but pyswarm sorts only the changed list. So
    the lists are already sorted here.
    """
    file = {"UID": "0", "GID": "0", "Mode": 0o444}
    return {
        "Image": "busybox:1.36",
        "Labels": {"cl": "1", "cm": "2"},
        "Command": ["/bin/sh"],
        "Args": ["-c", "top"],
        "Hostname": "h",
        "Env": ["A=1", "B=2", "EMPTY="],
        "Dir": "/d",
        "User": "u",
        "Groups": ["video", "audio"],
        "TTY": True,
        "Mounts": [
            {"Type": "volume", "Source": "v", "Target": "/v"},
            {"Type": "bind", "Source": "/b", "Target": "/b", "ReadOnly": True},
        ],
        "StopGracePeriod": 10**10,
        "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 10**9, "Retries": 2},
        "Hosts": ["10.0.0.1 one uno", "10.0.0.2 two", "10.0.0.3 one"],
        "DNSConfig": {"Nameservers": ["1.1.1.1", "9.9.9.9"], "Search": ["a.test", "b.test"], "Options": ["ndots:1"]},
        "Secrets": [{"File": {"Name": "db", **file}, "SecretID": "s" * 25, "SecretName": "db"}],
        "Configs": [{"File": {"Name": "/site", **file}, "ConfigID": "c" * 25, "ConfigName": "site"}],
        "Sysctls": {"net.a": "1", "net.b": "2"},
        "CapabilityAdd": ["CAP_NET_ADMIN"],
        "CapabilityDrop": ["CAP_CHOWN"],
        "Ulimits": [{"Name": "nproc", "Hard": 9, "Soft": 9}, {"Name": "nofile", "Hard": 2, "Soft": 1}],
    }


def full_service() -> dict[str, Any]:
    """Return a service with at least one item in every list."""
    return {
        "ID": "v" * 25,
        "Version": {"Index": 17},
        "Spec": {
            "Name": "full",
            "Labels": {"sl": "1", "sm": "2"},
            "TaskTemplate": {
                "ContainerSpec": full_container(),
                "Resources": {
                    "Limits": {"NanoCPUs": 10**9, "MemoryBytes": 2**26},
                    "Reservations": {"GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 1}}]},
                },
                "RestartPolicy": {"Condition": "on-failure", "MaxAttempts": 3},
                "Placement": {
                    "Constraints": ["node.role==worker", "node.labels.a==b"],
                    "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}],
                    "Platforms": [{"Architecture": "amd64", "OS": "linux"}],
                },
                "Networks": [{"Target": NETWORKS["host"]}],
                "ForceUpdate": 2,
                "Runtime": "container",
            },
            "Mode": {"Replicated": {"Replicas": 2}},
            "UpdateConfig": {
                "Parallelism": 2,
                "FailureAction": "continue",
                "MaxFailureRatio": 0,
                "Order": "stop-first",
            },
            "EndpointSpec": {
                "Mode": "vip",
                "Ports": [
                    {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"},
                    {"Protocol": "udp", "TargetPort": 53, "PublishedPort": 53, "PublishMode": "host"},
                ],
            },
        },
    }


def plain_service() -> dict[str, Any]:
    template = {"ContainerSpec": {"Image": "busybox:1.36"}, "Placement": {}, "ForceUpdate": 0, "Runtime": "container"}
    spec = {"Name": "plain", "Labels": {}, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 1}}}
    return {"ID": "w" * 25, "Version": {"Index": 18}, "Spec": spec}


IGNORED_BY_DOCKER = {"service update": frozenset({"max-concurrent", "health-start-interval"})}
"""Flags that Docker's command accepts but does not apply."""


@pytest.fixture
def daemon(tmp_path, monkeypatch):
    auth = {"auths": {"registry.test:5000": {"auth": "dTpwYXNz"}}}
    (tmp_path / "config.json").write_text(json.dumps(auth))
    (tmp_path / "env").write_text("FROM_FILE=1\n# a comment\n\nSHARED=file\nINHERITED\n")
    (tmp_path / "windows").write_bytes(b'\xef\xbb\xbfA=1 \r\n  B="2"\r\n\r\n')
    (tmp_path / "exported").write_text("export A=1\n")
    (tmp_path / "spaced").write_text("C = 3\n")
    (tmp_path / "data").write_bytes(b"\xef\xbb\xbfbytes \r\n\xff\x00")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("INHERITED", "yes")
    monkeypatch.delenv("ABSENT", raising=False)
    with recording(tmp_path / "daemon.sock") as daemon:
        monkeypatch.setenv("DOCKER_HOST", daemon.url)
        monkeypatch.setenv("PYSWARM_HOST", daemon.url)
        node = {"ID": "n" * 25, "Version": {"Index": 5}, "Spec": {"Role": "worker", "Availability": "active"}}
        daemon.responses = {
            "GET /info": {
                "Swarm": {
                    "NodeID": "n" * 25,
                    "LocalNodeState": "active",
                    "ControlAvailable": True,
                    "RemoteManagers": [{"NodeID": "n" * 25, "Addr": "10.0.0.1:2377"}],
                }
            },
            "GET /services/full": full_service(),
            "GET /services/plain": plain_service(),
            "GET /nodes/vm": {**node, "Spec": {**node["Spec"], "Labels": {"zone": "a", "x": ""}}},
            "GET /nodes/bare": node,
            "GET /pyswarm/volumes": [],
            "GET /nodes/" + "n" * 25: {**node, "ManagerStatus": {"Addr": "10.0.0.1:2377"}},
            "GET /swarm": {
                "ID": "k" * 25,
                "JoinTokens": {"Worker": "w", "Manager": "m"},
                "Version": {"Index": 9},
                "Spec": {
                    "Name": "default",
                    "Labels": {},
                    "Orchestration": {"TaskHistoryRetentionLimit": 5},
                    "Raft": {"SnapshotInterval": 10000, "KeepOldSnapshots": 0, "ElectionTick": 10, "HeartbeatTick": 1},
                    "Dispatcher": {"HeartbeatPeriod": 10**9},
                    "CAConfig": {"NodeCertExpiry": 7776 * 10**12},
                    "TaskDefaults": {},
                    "EncryptionConfig": {"AutoLockManagers": False},
                },
            },
            "GET /swarm/unlockkey": {"UnlockKey": ""},
            "POST /services/create": {"ID": "v" * 25},
            "POST /networks/create": {"Id": "x" * 25, "Warning": ""},
            "POST /networks/prune": {"NetworksDeleted": ["old"]},
            "POST /swarm/init": "n" * 25,
            "POST /swarm/join": None,
            "POST /swarm/update": None,
            "POST /nodes/" + "n" * 25 + "/update": None,
        }
        for service in "vw":
            daemon.responses[f"POST /services/{service * 25}/update"] = {"Warnings": None}
        for name, identifier in NETWORKS.items():
            daemon.responses[f"GET /networks/{name}"] = {"Id": identifier, "Name": name}
            daemon.responses[f"DELETE /networks/{name}"] = None
            daemon.responses |= {f"POST /networks/{name}/{change}": None for change in ("connect", "disconnect")}
        for noun, ids in IDS.items():
            daemon.responses[f"GET /{noun}s"] = [{"ID": item, "Spec": {"Name": name}} for name, item in ids.items()]
            daemon.responses[f"POST /{noun}s/create"] = {"ID": "x" * 25}
        for image in ("busybox:latest", "busybox:1.36", "docker.io/library/busybox:latest"):
            daemon.responses[f"GET /distribution/{image}/json"] = {
                "Descriptor": {"digest": DIGEST, "mediaType": "", "size": 1},
                "Platforms": [{"architecture": "amd64", "os": "linux"}, {"architecture": "arm", "os": "linux"}],
            }
        yield daemon


def docker(arguments: str) -> Result:
    done = subprocess.run(["docker", *shlex.split(arguments)], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    return Result(done.returncode, done.stdout, done.stderr)


def normalized(value: Any, name: str = "") -> Any:
    """Sort the lists in UNORDERED, and remove the empty fields that are not in POINTERS."""
    if isinstance(value, dict):
        inner = {key: normalized(item, key) for key, item in value.items()}
        return {key: item for key, item in inner.items() if item or (key in POINTERS and value[key] is not None)}
    if isinstance(value, list):
        items = [normalized(item) for item in value]
        return sorted(items, key=lambda item: json.dumps(item, sort_keys=True)) if name in UNORDERED else items
    return value


def sent(daemon: RecordingDaemon) -> list[tuple[object, ...]]:
    return [_shown(request) for request in daemon.written()]


def _shown(request: Request) -> tuple[object, ...]:
    query = {key: value for key, value in request.query.items() if value != DEFAULTS.get(key)}
    return request.method, request.path, query, normalized(request.body), request.credentials


@pytest.mark.parametrize("arguments", CASES)
def test_same_arguments_send_the_same_requests(daemon, arguments):
    theirs, expected = docker(arguments), sent(daemon)
    ours, actual = pyswarm(arguments), sent(daemon)
    assert actual == expected, (theirs, ours)
    assert ours.exit == theirs.exit, (theirs, ours)


@pytest.mark.parametrize(
    "command",
    [
        "service create",
        "service update",
        "node update",
        "swarm update",
        "secret create",
        "config create",
        "network create",
        "network connect",
    ],
)
def test_every_docker_flag_is_compared(command):
    offered = re.findall(r"^ +(?:-\w, )?--([\w-]+)", docker(f"{command} --help").stdout, re.MULTILINE)
    compared = {flag for case in CASES if case.startswith(command) for flag in re.findall(r" --([\w-]+)", case)}
    later = UNSUPPORTED_FLAGS.get(command.removeprefix("swarm "), frozenset())
    assert len(offered) > 1
    assert set(offered) - compared - later - IGNORED_BY_DOCKER.get(command, frozenset()) == set()


@pytest.mark.parametrize(
    ("flag", "shown"),
    [
        ("--env-rm NONE", "--env-rm NONE"),
        ("--secret-rm nosuch", "--secret-rm nosuch"),
        ("--container-label-rm sl", "--container-label-rm sl"),
        ("--mount-rm v", "--mount-rm v"),
        ("--network-rm bridge", "--network-rm bridge"),
        ("--host-rm one:10.0.0.2", "--host-rm one:10.0.0.2"),
        ("--publish-rm 53/udp", "--publish-rm target=53,protocol=udp,mode=ingress"),
    ],
)
def test_removal_that_matches_nothing_prints_a_warning(daemon, flag, shown):
    result = pyswarm(
        f"service update --detach {flag} --env-rm A --constraint-rm node.role==worker --publish-rm 80 full"
    )
    assert (result.exit, result.stdout) == (0, "full\n")
    assert result.stderr == f"{shown} removed nothing: the service does not have it\n"


def test_secrets_and_configs_can_be_removed_by_id(daemon):
    secret, config = IDS["secret"]["db"], IDS["config"]["site"]
    result = pyswarm(f"service update --detach --secret-rm {secret} --config-rm {config} full")
    assert (result.exit, result.stderr) == (0, "")
    (request,) = daemon.written()
    container = request.body["TaskTemplate"]["ContainerSpec"]
    assert (container["Secrets"], container["Configs"]) == ([], [])


def test_mount_is_replaced_if_its_target_is_both_removed_and_added(daemon):
    """Unlike pyswarm, Docker's command also removes the new mount."""
    mount = "type=volume,source=new,target=/b"
    assert pyswarm(f"service update --detach --mount-rm /b --mount-add {mount} full").exit == 0
    (request,) = daemon.written()
    sources = {item["Target"]: item["Source"] for item in request.body["TaskTemplate"]["ContainerSpec"]["Mounts"]}
    assert sources == {"/b": "new", "/v": "v"}
