"""Replays recorded requests of the docker command. pyswarm's responses must match dockerd's responses."""

import base64
import calendar
import json
import re
import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.model import LogLine, Plugin
from tests.api.docker.replay import Replay, read_transcript
from tests.support.fakes.fake_node import FakeNode

# Ids in the recorded requests and responses.
NODE_2 = "xsfe3alp8b4n9mwcfpdyuppc3"
INGRESS = "myx82hh5h2gifnfb5ngrsiuze"
NETWORK_2 = "cqtuji0purqcgptwurbfxn3jq"
FULL = "n3mcatlru0sb3p1kk097k6oom"
S1 = "t65s9itzz22hytewjpqtetq7t"
S1_TASK = "obvdl9uinwem1dny67gopakwg"
FRAME = re.compile(
    rb"(?P<stream>[\1\2])\0{6}.((?P<second>[\d:T-]{19})\.(?P<fraction>\d{9})Z )?"
    rb"(com\.docker\.swarm\.node\.id=(?P<node>\w+),"
    rb"com\.docker\.swarm\.service\.id=(?P<service>\w+),com\.docker\.swarm\.task\.id=(?P<task>\w+) )?(?P<data>.*\n)"
)


@pytest.fixture
async def replay(session) -> Replay:
    return Replay(session)


async def play(replay: Replay, *names: str) -> None:
    for name in names:
        await replay.play(name)


async def form_cluster(replay: Replay, node: FakeNode) -> None:
    await play(replay, "info-noswarm", "node-ls-noswarm", "swarm-init", "swarm-init-again")
    await play(replay, "join-token-worker-q", "join-token-manager", "join-token-rotate")
    await node.cluster.add_node("vm")
    await play(replay, "info", "info-fmt", "node-ls", "node-ls-q", "node-ls-fmt", "node-ls-label")
    await play(replay, "node-inspect-self", "node-inspect-pretty", "node-inspect-nx", "node-update")


async def change(replay: Replay, path: str, **keys: object) -> None:
    """Set the given keys in the spec of the object at `path`."""
    shown = await replay.ask("GET", path)
    await replay.ask("POST", f"{path}/update?version={shown['Version']['Index']}", {**shown["Spec"], **keys})


async def rotate_root(replay: Replay) -> None:
    config = (await replay.ask("GET", "/swarm"))["Spec"]["CAConfig"]
    await change(replay, "/swarm", CAConfig={**config, "ForceRotate": config.get("ForceRotate", 0) + 1})


async def force_update(replay: Replay, path: str) -> None:
    """Update the service like `service update --image busybox:latest --update-delay 0s --update-monitor 1s --force`."""
    template = (await replay.ask("GET", path))["Spec"]["TaskTemplate"]
    update = {"Parallelism": 1, "FailureAction": "pause", "Monitor": SECOND, "Order": "stop-first"}
    await change(replay, path, TaskTemplate={**template, "ForceUpdate": 1}, UpdateConfig=update)


async def publish(replay: Replay, name: str, port: int) -> None:
    """Create a service to which the transcripts refer by the id FULL."""
    replay.comparator.ours[FULL] = await create(
        replay, name, EndpointSpec={"Ports": [{"TargetPort": 80, "PublishedPort": port}]}
    )


async def create_network_2(replay: Replay) -> None:
    """Create a network whose creation was not recorded."""
    created = await replay.ask("POST", "/networks/create", {"Name": "dapinet2", "Driver": "overlay", "IPAM": {}})
    replay.comparator.ours[NETWORK_2] = created["Id"]


async def create_s0(replay: Replay) -> str:
    """Create the service that the transcript `svc-minimal-dup` tries to create again. Return its id."""
    (exchange,) = [line for line in read_transcript("svc-minimal-dup") if "create" in line.get("path", "")]
    return str((await replay.ask("POST", "/services/create", exchange["request"]))["ID"])


async def create(replay: Replay, name: str, **keys: object) -> str:
    """Create a service that the transcripts mention only by its name."""
    spec = {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}, **keys}
    return str((await replay.ask("POST", "/services/create", spec))["ID"])


async def test_responses_about_cluster_and_nodes(replay, node):
    await form_cluster(replay, node)
    await play(replay, "node-ps")
    await change(replay, f"/nodes/{NODE_2}", Labels={"zone": "a"}, Role="manager")
    await play(replay, "node-ps-id", "node-rm-busy", "swarm-update")
    await change(replay, "/swarm", EncryptionConfig={"AutoLockManagers": True})
    await play(replay, "swarm-unlock-key", "swarm-unlock-key-q")
    await change(replay, "/swarm", EncryptionConfig={"AutoLockManagers": False})
    await play(replay, "swarm-unlock-notlocked", "swarm-ca", "node-rm-f", "node-demote")
    await rotate_root(replay)
    await play(replay, "swarm-ca-rotate-d")
    await rotate_root(replay)
    await play(replay, "tok", "node-rm")


async def test_responses_about_services_and_tasks(replay, node):
    await form_cluster(replay, node)
    await change(replay, f"/nodes/{NODE_2}", Labels={"zone": "a"})
    s0 = await create_s0(replay)
    await play(replay, "svc-minimal-dup", "svc-badname", "svc-noimg", "svc-replicated-progress", "svc-global")
    await play(replay, "svc-generic", "svc-env-file-quiet", "svc-health-none", "svc-dnsrr-ingress-bad")
    await play(replay, "service-ls", "service-ls-q", "service-ls-fmt", "service-ls-filter")
    await play(replay, "service-ps", "ps-q", "service-ps-nx", "service-ps-name", "inspect-type-service")
    for name in ("logs", "logs-tail", "logs-task", "logs-follow", "logs-details"):
        node.cluster.lines = recorded_lines(replay, name, replay.comparator.ours[S1_TASK])
        await play(replay, name)
    await play(replay, "scale")
    await change(replay, f"/services/{S1}", Mode={"Replicated": {"Replicas": 3}})
    await play(replay, "update", "update-nx", "update-mode")
    await force_update(replay, f"/services/{S1}")
    await play(replay, "rollback-detach")
    await change(replay, f"/services/{s0}", Mode={"Replicated": {"Replicas": 2}})
    await play(replay, "rollback-none", "rm-nx", "rm-many")
    await publish(replay, "full", 8081)
    await play(replay, "svc-portconflict")
    for name in ("j1", "gj1", "rr"):
        await create(replay, name)
    await play(replay, "rm", "secret-create", "secret-rm-inuse")


async def test_responses_about_a_global_job(replay):
    await replay.play("swarm-init")
    await play(replay, "gjob", "job-ls")
    await create(replay, "j2")
    await play(replay, "job-rm")


async def test_errors_for_unknown_objects(replay):
    await replay.play("swarm-init")
    await play(replay, "network-inspect-nx", "network-rm-nx", "secret-inspect-nx", "secret-rm-nx", "config-rm-nx")


async def test_responses_about_secrets_and_configs(replay):
    await replay.play("swarm-init")
    await play(replay, "secret-create", "secret-create-dup", "secret-ls", "secret-ls-f", "secret-inspect")
    await play(replay, "secret-inspect-pretty", "secret-rm")
    await play(replay, "config-create", "config-create-tmpl", "config-ls", "config-inspect", "config-inspect-pretty")


async def test_responses_about_networks(replay, node):
    # With this pool, the ingress network gets the same subnet as in Docker.
    await replay.ask("POST", "/swarm/init", {"DefaultAddrPool": ["10.0.0.0/9"]})
    replay.comparator.ours[NODE_2] = (await node.cluster.add_node("vm")).id
    await play(replay, "network-create")
    await change(replay, f"/nodes/{NODE_2}", Labels={"zone": "a"})
    await create_network_2(replay)
    await play(replay, "network-ls", "network-inspect-v", "secret-create", "config-create", "config-create-tmpl")
    await play(replay, "svc-replicated-progress")
    manager = node.cluster.nodes[node.local.node_id]
    description = replace(manager.description, plugins=(Plugin("Log", "json-file"),))
    await node.cluster.write(lambda tx: tx.update(replace(manager, description=description)))
    await play(replay, "svc-everything", "service-ps-filter", "service-inspect-pretty", "update-full")
    await replay.ask("DELETE", f"/services/{FULL}")
    await play(replay, "network-rm")


async def test_responses_about_stacks(replay):
    await replay.ask("POST", "/swarm/init", {"DefaultAddrPool": ["10.0.0.0/9"]})
    # These two networks existed when the stacks were recorded, so they must get the first subnets.
    await play(replay, "network-create")
    await create_network_2(replay)
    replay.comparator.ours[INGRESS] = (await replay.ask("GET", "/networks/ingress"))["Id"]
    await play(replay, "stack-deploy", "stack-deploy-again", "stack-deploy-nodetach", "stack-ls", "stack-ls-json")
    await play(replay, "stack-ps-f", "stack-services", "net-create-ext", "stack-deploy2", "stack-deploy2-again")
    await play(replay, "stack-rm", "stack-rm-nx")


async def test_responses_of_a_worker(replay):
    await play(replay, "swarm-join", "swarm-join-again", "worker-node-ls", "worker-service-ls", "worker-info")
    await play(replay, "swarm-leave")


async def test_events_have_the_same_keys_as_in_docker(replay, session, node, after_all_events):
    """The recorded events cannot be repeated exactly, so this test compares their keys."""
    await form_cluster(replay, node)
    await play(replay, "secret-create")
    service = await create(replay, "web")
    await change(replay, f"/services/{service}", Mode={"Replicated": {"Replicas": 2}})
    await change(replay, f"/services/{service}", Labels={"l": "1"})
    await change(replay, f"/nodes/{NODE_2}", Availability="drain")
    await replay.ask("DELETE", f"/services/{service}")
    (exchange,) = read_transcript("events-since")[1:]
    recorded = [json.loads(line) for line in exchange["answer"].splitlines()]
    async with session.get(f"http://docker/v1.44/events?since=0&until={after_all_events}") as response:
        assert (response.status, response.headers["Content-Type"]) == (exchange["status"], exchange["type"])
        ours = [json.loads(line) for line in (await response.read()).splitlines()]
    for event in ours:
        assert list(event) == list(recorded[0])
        assert list(event["Actor"]) == list(recorded[0]["Actor"])
        assert all(isinstance(value, str) for value in event["Actor"]["Attributes"].values())
    sent = {(event["Type"], event["Action"], *event["Actor"]["Attributes"]) for event in ours}
    known = {(event["Type"], event["Action"], *event["Actor"]["Attributes"]) for event in recorded}
    assert {item for item in sent if item[0] == "service"} <= known
    assert ("service", "update", "name", "replicas.new", "replicas.old") in sent
    assert ("node", "update", "availability.new", "availability.old", "name") in sent
    assert {event["Type"] for event in ours} == {"network", "node", "service", "secret"}


OUT_OF_SCOPE = {
    "version": "pyswarm's version has other fields",
    "logs-tty": "covered by test_logs",
    "stack-services-nx": "sends the same kind of request as service-ls-filter, which is replayed",
    "stack-config": "sends no requests",
    "context": "sends no requests",
    "system-df": "answered by the engine",
    "svc-badmount": "dockerd accepts a mount that no node can use; pyswarm refuses it",
    "svc-job": "the recorded job never completed; covered by test_docker_jobs",
    "svc-gjob": "the recorded job never completed; covered by test_docker_jobs",
    "service-inspect-job": "shows the job of svc-job",
    "scale-progress": "recorded during a change that our in-memory agents finish at once",
    "update-progress": "recorded during a change, like scale-progress",
    "rollback-progress": "recorded during a change, like scale-progress",
    "update-rollback": "recorded during a change, like scale-progress",
    "swarm-ca-rotate": "recorded while nodes renewed their certificates, which our in-memory nodes do at once",
    "swarm-ca-insp": "recorded during the same rotation as swarm-ca-rotate",
    "swarm-leave-noforce": "covered by tests of pyswarm.daemon.node",
    "events": "covered by events-since and test_events",
}
"""Reasons why recorded transcripts are not in the folder `transcripts`."""


def test_every_transcript_is_replayed():
    source = Path(__file__).read_text()
    kept = {path.stem for path in (Path(__file__).parent / "transcripts").glob("*.jsonl")}
    assert {name for name in kept if f'"{name}"' not in source.split("OUT_OF_SCOPE")[0]} == set()
    assert kept.isdisjoint(OUT_OF_SCOPE)


def recorded_lines(replay: Replay, name: str, task_id: str = "") -> list[LogLine]:
    """Return the recorded log lines with pyswarm's ids. Lines without a task's id get `task_id`."""
    (exchange,) = [line for line in read_transcript(name) if "/logs" in line.get("path", "")]
    recorded = base64.b64decode(exchange["answer"]["b64"])
    ours = replay.comparator.translate(recorded.decode("latin-1")).encode("latin-1")
    return [
        LogLine(
            service_id=(match["service"] or b"").decode(),
            node_id=(match["node"] or b"").decode(),
            task_id=match["task"].decode() if match["task"] else task_id,
            timestamp=_nanoseconds(match["second"].decode(), match["fraction"].decode()) if match["second"] else 0,
            stderr=match["stream"] == b"\2",
            data=match["data"],
        )
        for match in FRAME.finditer(ours)
    ]


def _nanoseconds(second: str, fraction: str) -> int:
    return calendar.timegm(time.strptime(second, "%Y-%m-%dT%H:%M:%S")) * SECOND + int(fraction)
