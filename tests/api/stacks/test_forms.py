"""`pyswarm stack deploy` sends the same services as `docker stack deploy`."""

import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.desired import add_ids
from tests.support.data.compose_forms import FORMS
from tests.support.fakes.recording_daemon import recording

ID = "x" * 25
OBJECTS = """
networks: {nn: }
volumes: {vv: }
secrets: {ss: {file: ./data}}
configs: {ss: {file: ./data}}
"""
POINTERS = ("Init", "MaxAttempts", "Replicas", "StopGracePeriod", "Window")
"""Fields for which zero or false differs from a missing value."""
ADDITIONS = {
    'volumes: ["/a:/b:rw,z"]': {
        "Mounts": [{"Type": "bind", "Source": "/a", "Target": "/b", "BindOptions": {"SELinux": "z"}}]
    },
    'entrypoint: ""': {"Command": [""]},
    "domainname: x": {"RunOptions": {"Domainname": "x"}},
    "privileged: true": {"RunOptions": {"Privileged": True}},
    "userns_mode: host": {"RunOptions": {"UsernsMode": "host"}},
    "pid: host": {"RunOptions": {"Pid": "host"}},
    "ipc: host": {"RunOptions": {"Ipc": "host"}},
    'devices: ["/a:/b"]': {"RunOptions": {"Devices": ["/a:/b:rwm"]}},
    "shm_size: 64m": {"RunOptions": {"ShmSize": 64 << 20}},
}
"""The fields of the container for the forms that Docker's command ignores."""


def compose_file() -> str:
    services = [
        f"  s{number}:\n    {form}\n" + ("" if form.startswith("image") else "    image: x\n")
        for number, form in enumerate(FORMS)
    ]
    return 'version: "3.13"\nservices:\n' + "".join(services) + OBJECTS


def sent_by_docker(folder: Path) -> dict[str, Any]:
    """Deploy `stack.yml` in `folder`. Return the name of each service with the body that creates it."""
    with recording(folder / "daemon.sock") as daemon:
        daemon.responses = {
            "GET /info": {"Swarm": {"ControlAvailable": True, "LocalNodeState": "active"}},
            "GET /networks": [],
            "GET /services": [],
            "POST /networks/create": {"Id": ID},
            "POST /services/create": {"ID": ID},
        }
        existing = {"ID": ID, "Spec": {"Name": "s_ss"}}
        for kind in ("secrets", "configs"):
            daemon.responses |= {f"GET /{kind}": [existing], f"GET /{kind}/s_ss": existing}
            daemon.responses[f"POST /{kind}/{ID}/update"] = None
        result = subprocess.run(
            ["docker", "stack", "deploy", "--resolve-image=never", "-c", "stack.yml", "s"],
            cwd=folder,
            env={"PATH": os.environ["PATH"], "HOME": str(folder), "DOCKER_HOST": daemon.url},
            capture_output=True,
            text=True,
        )
        assert result.returncode == 0, result.stderr
        return {item.body["Name"]: item.body for item in daemon.written() if item.path == "/services/create"}


def converted(folder: Path) -> dict[str, Any]:
    """Return the name of each service in `stack.yml` with the spec that pyswarm puts into the release."""
    stack = load([str(folder / "stack.yml")], {"HOME": str(folder)}, name="s")
    specs = [service_body(stack, "s", key) for key in stack.services]
    for spec in specs:
        add_ids(spec, lambda noun, name: ID)
    return {spec["Name"]: spec for spec in specs}


@pytest.fixture(scope="module")
def sent(tmp_path_factory: pytest.TempPathFactory) -> tuple[dict[str, Any], dict[str, Any]]:
    """The services that Docker's command and pyswarm's command send."""
    folder = tmp_path_factory.mktemp("stack")
    (folder / "stack.yml").write_text(compose_file())
    (folder / "data").write_text("data")
    return sent_by_docker(folder), converted(folder)


def stated(value: Any) -> Any:
    """Return the value without empty fields. Fields in POINTERS are left out only if they are None."""
    if isinstance(value, dict):
        inner = {key: stated(item) for key, item in value.items()}
        return {key: item for key, item in inner.items() if item or (key in POINTERS and item is not None)}
    return [stated(item) for item in value] if isinstance(value, list) else value


@pytest.mark.parametrize("number", range(len(FORMS)), ids=FORMS)
def test_service_is_sent_as_docker_sends_it(sent, number):
    docker, ours = (services[f"s_s{number}"] for services in sent)
    for port in (ours.get("EndpointSpec") or {}).get("Ports") or ():
        assert port.pop("HostIP", "") in FORMS[number]  # Docker's command drops the address
    if (form := FORMS[number]) in ADDITIONS:
        docker["TaskTemplate"]["ContainerSpec"] |= ADDITIONS[form]
    if form == "deploy: {restart_policy: {condition: always}}":  # Compose accepts the word, but a daemon refuses it
        docker["TaskTemplate"]["RestartPolicy"]["Condition"] = "any"
    assert stated(ours) == stated(docker)
