"""Control characters in names, labels and errors are escaped before they reach the terminal."""

import json
import os
import subprocess

import pytest

from tests.support.commands.pyswarm_cli import COMMAND
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.fakes.recording_daemon import recording

ESCAPE = "\x1b]0;owned\x07"
ESCAPED = r"\x1b]0;owned\x07"
MOMENT = "2026-01-01T00:00:00Z"


@pytest.fixture
def daemon(tmp_path, monkeypatch):
    with recording(tmp_path / "daemon.sock") as daemon:
        monkeypatch.setenv("PYSWARM_HOST", daemon.url)
        node = {
            "ID": "n" * 25,
            "CreatedAt": MOMENT,
            "Spec": {"Role": "worker", "Availability": "active", "Labels": {"a": ESCAPE}},
            "Description": {"Hostname": f"host{ESCAPE}"},
            "Status": {"State": "ready", "Message": ESCAPE},
        }
        template = {"ContainerSpec": {"Image": "busybox"}}
        service = {"ID": "s" * 25, "Spec": {"Name": "web", "TaskTemplate": template, "Mode": {"Replicated": {}}}}
        status = {"State": "failed", "Err": ESCAPE, "Timestamp": MOMENT}
        task = {
            "ID": "t" * 25,
            "ServiceID": "s" * 25,
            "NodeID": "n" * 25,
            "Slot": 1,
            "CreatedAt": MOMENT,
            "Spec": template,
            "Status": status,
            "DesiredState": "shutdown",
        }
        ids = ",".join(f"com.docker.swarm.{name}.id={name[0] * 25}" for name in ("node", "service", "task"))
        line = f"{ids},label={ESCAPE} \x1b[31mred\x1b[0m\n".encode()
        event = {
            "Type": "node",
            "Action": "update",
            "timeNano": 1,
            "Actor": {"ID": "n" * 25, "Attributes": {"name": f"{ESCAPE}\x7f"}},
        }
        daemon.responses = {
            "GET /info": {"Name": ESCAPE, "Swarm": {"LocalNodeState": "error", "Warnings": [ESCAPE], "Error": ESCAPE}},
            "GET /events": json.dumps(event).encode() + b"\n",
            "GET /nodes": [node],
            f"GET /nodes/{'n' * 25}": node,
            "GET /services": [service],
            "GET /services/web": service,
            f"GET /services/{'s' * 25}": service,
            "GET /tasks": [task],
            f"GET /tasks/{'t' * 25}": task,
            "GET /services/web/logs": bytes([1, 0, 0, 0]) + len(line).to_bytes(4, "big") + line,
        }
        yield daemon


@pytest.mark.parametrize(
    "arguments",
    [
        "node ls",
        "service ps web",
        f"node inspect --pretty {'n' * 25}",
        "node ls --format '{{upper .Hostname}}'",
        "info",
        "events",
    ],
)
def test_names_labels_and_errors_are_escaped(daemon, arguments):
    result = pyswarm(arguments)
    assert result.exit == 0
    assert ESCAPED.lower() in result.stdout.lower()
    assert "\x1b" not in result.stdout + result.stderr
    assert "\x07" not in result.stdout + result.stderr


def test_json_of_events_has_no_raw_control_characters(daemon):
    (line,) = pyswarm("events --format json").stdout.splitlines()
    assert line.isprintable()
    assert json.loads(line)["Actor"]["Attributes"]["name"] == f"{ESCAPE}\x7f"


def test_usage_errors_are_escaped(daemon):
    assert pyswarm(f"service inspect --nosuch{ESCAPE}").stderr.startswith(f"unknown flag: --nosuch{ESCAPED}")


def test_characters_outside_the_output_encoding_are_escaped(daemon):
    daemon.responses["GET /tasks"][0]["Status"]["Err"] = "x" * 100
    command = [*COMMAND, "service", "ps", "web"]
    done = subprocess.run(command, capture_output=True, env={**os.environ, "PYTHONIOENCODING": "latin-1"})
    assert (done.returncode, done.stderr) == (0, b"")
    assert rb"xxx\u2026" in done.stdout


def test_inspect_with_format_does_not_escape_the_value(daemon):
    arguments = f"node inspect --format '{{{{.Description.Hostname}}}}' {'n' * 25}"
    assert pyswarm(arguments).stdout == f"host{ESCAPE}\n"


def test_log_lines_keep_their_colours(daemon):
    result = pyswarm("service logs --details web")
    assert result.stdout == f"web.1.{'t' * 12}@host{ESCAPED}    | label={ESCAPED} \x1b[31mred\x1b[0m\n"
