"""The steps that fill a cluster with objects of each kind. Add a step for each new kind, and for new settings.

A recording must still open in many years. So no stack here has a `ttl`, and no schedule starts anything.
"""

import asyncio
import base64
import json
from itertools import count
from typing import Any

from core.clock import SECOND
from identity import files
from identity.credentials import Credentials
from proto import attachments_pb2, model_pb2
from proto.attachments_pb2_grpc import AttachmentsStub
from raft.storage import snapshot
from tests.support.data.pushes import build_of
from tests.support.recordings.nodes import MANAGER, STACK, WORKER, RecordedNode
from tests.support.waiting import wait_for

LIFETIME = f"{19 * 365 * 24}h"
"""Of the nodes' certificates. The cluster's root certificate lasts for 20 years."""
NOTIFIER_URL = "jsons://user:hidden@alerts.invalid/hook"
LAYER = b"the layer of a stored image"
_ONCE = {"Condition": "none"}
_QUICK = {"Parallelism": 1, "Monitor": SECOND // 10, "FailureAction": "pause"}


def data_of(name: str, version: int = 1) -> bytes:
    """Return the data of a secret or config. The recordings have it, so it must never change.

    It is not text, so that a wrong decoding would show.
    """
    return f"RESTIC_PASSWORD={name} {version}\n".encode() + (b"" if name == "restic" else b"\x00\xff")


def stack_file(version: int, image: str = "nginx") -> str:
    """Return the stack's compose file. The recordings have deployed it, so it must never change."""
    quick = {"update_config": {"monitor": "1s"}, "rollback_config": {"monitor": "1s"}}
    web = {
        "image": f"{image}:{version}",
        "environment": {"VERSION": str(version)},
        "ports": ["8090:80"],
        "deploy": {"replicas": 2, **quick},
    }
    database = {"image": "postgres:17", "volumes": ["data:/data"], "deploy": quick}
    return json.dumps({"version": "3.9", "services": {"web": web, "db": database}, "volumes": {"data": {}}})


def create_service(manager: RecordedNode, name: str, image: str, task: Any = None, **spec: Any) -> None:
    """Create a service. `task` has further keys of its template."""
    template = dict(task or {})
    template["ContainerSpec"] = {"Image": image, **template.get("ContainerSpec", {})}
    manager.post("/services/create", {"Name": name, "TaskTemplate": template, **spec})


def update(manager: RecordedNode, path: str, **changes: Any) -> None:
    item = manager.get(path)
    manager.post(f"{path}/update?version={item['Version']['Index']}", item["Spec"] | changes)


def wait_for_task(manager: RecordedNode, name: str, state: str) -> None:
    service_id = manager.get(f"/services/{name}")["ID"]

    def states() -> list[str]:
        return [task["Status"]["State"] for task in manager.get("/tasks") if task["ServiceID"] == service_id]

    wait_for(f"a task of {name} is {state}", lambda: state in states())


def deploy(manager: RecordedNode, text: str, *flags: str, check: bool = True) -> str:
    arguments = ("stack", "deploy", "--resolve-image=never", "--compose-file=-", *flags, STACK)
    return manager.pyswarm(*arguments, stdin=text, check=check)


def _encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _reference(manager: RecordedNode, noun: str, name: str) -> dict[str, Any]:
    item_id = manager.get(f"/{noun.lower()}s/{name}")["ID"]
    return {f"{noun}ID": item_id, f"{noun}Name": name, "File": {"Name": name, "UID": "7", "GID": "8", "Mode": 0o440}}


def settings(manager: RecordedNode) -> None:
    manager.pyswarm("update", "--task-history-limit=7", "--dispatcher-heartbeat=30s", "--max-snapshots=1")


def image(manager: RecordedNode) -> None:
    """Store an image, and run it. A second node would have to copy it, which needs a relay."""
    build = build_of(LAYER)
    for digest, data in build.blobs.items():
        manager.call("PUT", f"/pyswarm/blobs/{digest}", data)
    manager.post("/pyswarm/images", {"Name": "app", "Tag": "v1", "Manifest": build.digest, "Labels": {"by": "ci"}})
    create_service(manager, "stored", build.reference("app"), {"Placement": {"Constraints": ["node.role==manager"]}})


def node_labels(manager: RecordedNode) -> None:
    manager.pyswarm("node", "update", "--label-add=rack=one", MANAGER)
    manager.pyswarm("node", "update", "--label-add=rack=two", "--label-add=disk=ssd", WORKER)


def secrets_and_configs(manager: RecordedNode) -> None:
    for plural, name in (("secrets", "password"), ("secrets", "unused"), ("configs", "settings")):
        manager.post(f"/{plural}/create", {"Name": name, "Labels": {"owner": "ops"}, "Data": _encoded(data_of(name))})


def services(manager: RecordedNode) -> None:
    container = {
        "Command": ["serve"],
        "Args": ["--port", "80"],
        "Env": ["GREETING=grüß dich", "EMPTY="],
        "Labels": {"tier": "front"},
        "Hostname": "web-{{.Task.Slot}}",
        "User": "33:33",
        "Dir": "/srv",
        "Hosts": ["192.0.2.7 legacy"],
        "StopSignal": "SIGQUIT",
        "StopGracePeriod": 3 * SECOND,
        "ReadOnly": True,
        "Healthcheck": {"Test": ["CMD", "true"], "Interval": 5 * SECOND, "Retries": 2},
        "Mounts": [{"Type": "tmpfs", "Target": "/cache", "TmpfsOptions": {"SizeBytes": 2**20}}],
        "Secrets": [_reference(manager, "Secret", "password")],
        "Configs": [_reference(manager, "Config", "settings")],
    }
    task = {
        "ContainerSpec": container,
        "Resources": {"Limits": {"MemoryBytes": 2**27, "NanoCPUs": 10**9}, "Reservations": {"MemoryBytes": 2**26}},
        "RestartPolicy": {"Condition": "on-failure", "Delay": 2 * SECOND, "MaxAttempts": 4},
        "Placement": {"Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.rack"}}], "MaxReplicas": 3},
    }
    ports = {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}, {"TargetPort": 81}]}
    spec = {"Labels": {"owner": "ops"}, "Mode": {"Replicated": {"Replicas": 2}}, "UpdateConfig": _QUICK}
    create_service(manager, "web", "nginx:1", task, EndpointSpec=ports, **spec)
    host_port = {"Ports": [{"TargetPort": 9100, "PublishedPort": 9100, "PublishMode": "host"}]}
    create_service(manager, "agent", "exporter:1", Mode={"Global": {}}, EndpointSpec=host_port)
    mount = {"Type": "volume", "Source": "files", "Target": "/data", "VolumeOptions": {"Labels": {"kept": "yes"}}}
    create_service(manager, "files", "minio:1", {"ContainerSpec": {"Mounts": [mount]}})
    wait_for_task(manager, "web", "running")


def ended_and_pending_tasks(manager: RecordedNode) -> None:
    create_service(manager, "job", "succeeds:1", Mode={"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}})
    create_service(manager, "global-job", "succeeds:1", Mode={"GlobalJob": {}})
    create_service(manager, "crash", "exits:1", {"RestartPolicy": _ONCE})
    create_service(manager, "broken", "does-not-start:1", {"RestartPolicy": _ONCE})
    create_service(manager, "unplaced", "nginx:1", {"Placement": {"Constraints": ["node.labels.rack==three"]}})


def updates(manager: RecordedNode) -> None:
    """Give one service a completed update, and another one an update that a failure has paused."""
    create_service(manager, "halted", "nginx:1", {"RestartPolicy": _ONCE}, UpdateConfig=_QUICK | {"Monitor": 0})
    wait_for_task(manager, "halted", "running")
    _update_image(manager, "/services/web", "nginx:2", "completed")
    _update_image(manager, "/services/halted", "does-not-start:1", "paused")


def _update_image(manager: RecordedNode, service: str, new_image: str, state: str) -> None:
    template = manager.get(service)["Spec"]["TaskTemplate"]
    template["ContainerSpec"]["Image"] = new_image
    update(manager, service, TaskTemplate=template)
    wait_for(f"the update is {state}", lambda: manager.get(service).get("UpdateStatus", {}).get("State") == state)


def versions_of_secrets_and_configs(manager: RecordedNode) -> None:
    for plural, name in (("secrets", "password"), ("configs", "settings")):
        manager.post(f"/pyswarm/{plural}/{name}/versions", {"Data": _encoded(data_of(name, 2)), "KeepServices": True})


def udp_port(manager: RecordedNode) -> None:
    ports = {"Ports": [{"Protocol": "udp", "TargetPort": 53, "PublishedPort": 5353}, {"TargetPort": 25}]}
    create_service(manager, "dns", "knot:1", EndpointSpec=ports)


def networks(manager: RecordedNode) -> None:
    addresses = {"Config": [{"Subnet": "10.71.0.0/24", "Gateway": "10.71.0.1"}]}
    network = {"Name": "back", "Driver": "overlay", "Attachable": True, "IPAM": addresses, "Labels": {"owner": "ops"}}
    manager.post("/networks/create", network)
    create_service(manager, "cache", "redis:7", {"Networks": [{"Target": "back", "Aliases": ["redis"]}]})


def attached_container(manager: RecordedNode) -> None:
    """Make the call with which a node attaches a container of its engine."""
    network = model_pb2.NetworkReference(network_id=manager.get("/networks/back?scope=swarm")["Id"])
    request = attachments_pb2.AttachRequest(id="a" * 25, container_id="c" * 64, name="tool", networks=[network])
    keys = files.load(manager.state / "certificates")
    assert keys is not None

    async def attach() -> None:
        credentials = Credentials(keys.bundle.key, keys.bundle.certificate, keys.bundle.root)
        async with credentials.channel(manager.addr) as channel:
            await AttachmentsStub(channel).Attach(request, timeout=30)

    asyncio.run(attach())


def volume_settings(manager: RecordedNode) -> None:
    manager.post("/secrets/create", {"Name": "restic", "Data": _encoded(data_of("restic"))})
    target = {"Name": "offsite", "URL": "s3:https://s3.invalid/backups", "Secret": "restic", "Labels": {"at": "b"}}
    manager.post("/pyswarm/backup-targets/create", target)
    wait_for_task(manager, "files", "running")
    manager.pyswarm("volume", "update", "--placement=move", "--backup-mode=live", "files")


def path(manager: RecordedNode) -> None:
    mount = {"Type": "bind", "Source": "/nonexistent/uploads", "Target": "/uploads"}
    create_service(manager, "uploads", "nginx:1", {"ContainerSpec": {"Mounts": [mount]}})
    manager.post("/pyswarm/paths/adopt", {"Path": mount["Source"], "Node": WORKER})


def workloads(manager: RecordedNode) -> None:
    cron = {"pyswarm.cron": "30 4 * * *", "pyswarm.cron.timezone": "UTC", "pyswarm.cron.paused": "true"}
    create_service(manager, "nightly", "succeeds:1", Labels=cron, Mode={"ReplicatedJob": {}})
    create_service(manager, "shipper", "vector:1", Labels={"pyswarm.sidecar-of": "files"})


def routes(manager: RecordedNode) -> None:
    router = {"Image": "haproxy:3.2", "HTTPPort": 8000, "TrustedProxies": ["192.0.2.0/24"], "Replicas": 1}
    manager.post("/pyswarm/router/update", router)
    route = "host=site.test,port=80,tls=internal,sticky=true"
    manager.pyswarm("service", "create", "--detach", "--no-resolve-image", "--name=site", f"--route={route}", "nginx:1")
    wait_for("the certificate is issued", lambda: _is_issued(manager, "site.test"))


def _is_issued(manager: RecordedNode, host: str) -> bool:
    certificate = f"/pyswarm/certificates/{host}"
    return manager.responds(certificate) and bool(manager.get(certificate).get("Chain"))


def stack(manager: RecordedNode) -> None:
    deploy(manager, stack_file(1), "--message=First")
    deploy(manager, stack_file(2), "--message=Second")


def reverted_release(manager: RecordedNode) -> None:
    deploy(manager, stack_file(3, image="does-not-start"), check=False)
    states = [release["State"] for release in manager.get(f"/pyswarm/stacks/{STACK}/releases")]
    assert states == ["reverted", "succeeded", "succeeded"], states


def variables(manager: RecordedNode) -> None:
    manager.post(f"/pyswarm/stacks/{STACK}/env", {"Set": {"WORKERS": "4", "KEY": "two\nlines, $ and ü"}})


def teams(manager: RecordedNode) -> None:
    limits = ("--domains=*.blog.test", "--ports=9000-9099", "--max-tasks=20", "--max-memory=4G")
    manager.pyswarm("team", "create", "--stacks=blog,blog-pr-*", *limits, "blog")
    manager.post("/pyswarm/gateway/update", {"Host": "ops.test", "Port": 12376})
    manager.pyswarm("user", "add", "--no-invitation", "--grant=deployer:blog", "ana")
    manager.pyswarm("user", "token", "--ttl=17000h", "--device=laptop", "ana")
    manager.post("/pyswarm/notifiers/create", {"Name": "ops", "URL": NOTIFIER_URL})


def take_snapshot(manager: RecordedNode) -> None:
    """Let Raft take a snapshot of all that exists. The later steps are only in the log."""
    manager.pyswarm("update", "--snapshot-interval=1")
    labels = ({"count": str(number)} for number in count())
    while not (manager.state / "raft" / snapshot.FILE).exists():  # Raft waits for some hundred entries
        update(manager, "/secrets/unused", Labels=next(labels))
    manager.pyswarm("update", "--snapshot-interval=5000")


def changes_after_snapshot(manager: RecordedNode) -> None:
    manager.post("/configs/create", {"Name": "late", "Data": _encoded(data_of("late"))})
    manager.call("DELETE", "/secrets/unused")
    update(manager, "/services/unplaced", Labels={"changed": "after the snapshot"})
    create_service(manager, "late", "exits:1", {"RestartPolicy": _ONCE})


ON_ONE_NODE = (settings, image)
"""The steps before the worker joins."""
ON_TWO_NODES = (
    node_labels,
    secrets_and_configs,
    services,
    ended_and_pending_tasks,
    updates,
    versions_of_secrets_and_configs,
    udp_port,
    networks,
    attached_container,
    volume_settings,
    path,
    workloads,
    stack,
    variables,
    teams,
    take_snapshot,
    reverted_release,
    routes,
    changes_after_snapshot,
)
