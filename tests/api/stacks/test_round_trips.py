"""Each request costs a far laptop a round trip."""

import re
import zlib
from pathlib import Path

import pytest
import yaml

from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.counting_relay import calls_in, counting

PING, BATCH = "GET /_ping", "POST /pyswarm/batch"
RELEASE = "POST /pyswarm/stacks/shop/releases"


def write_stack(folder: Path, count: int, version: str = "first") -> tuple[str, ...]:
    """Write a stack whose services each have an image, a volume, a secret, a config, a network and a route."""
    names = [f"s{number}" for number in range(count)]
    services = {
        name: {
            "image": f"{name}:1",
            "environment": {"MARKER": f"marker-of-{name}-{version}"},
            "volumes": [f"{name}:/data"],
            "secrets": [name],
            "configs": [name],
            "networks": [name],
            "x-routes": [{"host": f"{name}.test", "port": 80, "tls": "off"}],
        }
        for name in names
    }
    files = {name: {"file": "file"} for name in names}
    empty = dict.fromkeys(names)
    stack = {"services": services, "volumes": empty, "networks": empty, "secrets": files, "configs": files}
    (folder / "file").write_text("content")
    (folder / "compose.yaml").write_text(yaml.safe_dump(stack))
    return ("-c", str(folder / "compose.yaml"), "shop")


@pytest.fixture
async def far(cluster, session, engine, socket_path, tmp_path, monkeypatch):
    """Yield a command, and the list of its round trips. The registry has the images of `write_stack`."""
    # This cluster has no routers, so a release would wait for them for ever.
    monkeypatch.setattr("manager.diagnosis.RouteCheck.of_service", lambda self, service: [])
    for number in range(30):
        found = {"Descriptor": {"digest": f"sha256:{number:064}"}, "Platforms": []}
        engine.responses[f"/distribution/s{number}:1/json"] = found
    async with counting(socket_path, tmp_path / "far.sock") as trips:
        yield PyswarmCli(tmp_path / "far.sock"), trips


@pytest.mark.parametrize("count", [2, 30])
@pytest.mark.parametrize("policy", ["safe", "swarm"])
async def test_round_trips_for_an_unchanged_stack_do_not_grow_with_its_services(far, pyswarm, tmp_path, policy, count):
    laptop, trips = far
    stack = (f"--release-policy={policy}", *write_stack(tmp_path, count))
    await pyswarm("stack", "deploy", "--detach", *stack)
    warnings = RELEASE if policy == "safe" else BATCH
    # The batches have the stack's state, the checks, and the images' digests.
    start = [PING, BATCH, BATCH, BATCH]

    planned = await laptop("stack", "plan", *stack)
    assert planned.lines == ["No changes."]
    assert calls_in(trips) == [*start, BATCH]

    trips.clear()
    await laptop("stack", "deploy", "--detach", *stack)
    assert calls_in(trips) == [*start, warnings, RELEASE, BATCH]


async def test_deployment_that_waits_reads_the_findings_of_all_services_together(far, pyswarm, tmp_path):
    laptop, trips = far
    services = {f"s{number}": {"image": f"s{number}:1"} for number in range(6)}
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump({"services": services}))
    deploy = ("stack", "deploy", "--detach=false", "-c", str(tmp_path / "compose.yaml"), "shop")
    await pyswarm(*deploy)
    await laptop(*deploy)
    assert calls_in(trips)[-2:] == [RELEASE, BATCH]


async def test_checks_of_a_stack_share_one_copy_of_each_spec(far, tmp_path):
    laptop, trips = far
    await laptop.run("stack", "plan", *write_stack(tmp_path, 3))
    _, _, body = trips[2].partition(b"\r\n\r\n")
    checks = zlib.decompress(body)
    assert all(path in checks for path in (b"/policy", b"/services/check", b"/routes/check", b"/hazards"))
    assert checks.count(b"marker-of-s1") == 1


@pytest.mark.parametrize("command", ["plan", "deploy"])
async def test_output_is_the_same_without_batches(far, pyswarm, tmp_path, monkeypatch, command):
    laptop, trips = far
    await pyswarm("stack", "deploy", "--detach", *write_stack(tmp_path, 2))
    stack = write_stack(tmp_path, 3, "second") if command == "plan" else write_stack(tmp_path, 2)
    batched = await laptop.run("stack", command, "--detach", *stack)
    assert batched.exit == (2 if command == "plan" else 0), batched.stderr

    trips.clear()
    monkeypatch.setattr("pyswarm.daemon.api.handlers.batch._READS", re.compile("refuses every read"))
    assert await laptop.run("stack", command, "--detach", *stack) == batched
    assert len(trips) > 2 * calls_in(trips).count(BATCH)


async def test_each_request_fits_into_the_first_window_of_tcp(far, tmp_path):
    laptop, trips = far
    await laptop("stack", "deploy", "--detach", "--release-policy=safe", *write_stack(tmp_path, 30))
    assert max(map(len, trips)) < 14_000


async def test_checks_of_new_networks_are_sent_together(far, tmp_path):
    laptop, trips = far
    await laptop.run("stack", "plan", *write_stack(tmp_path, 5))
    assert calls_in(trips) == [PING, *[BATCH] * 4]


async def test_status_sends_its_reads_together(far):
    laptop, trips = far
    await laptop("status")
    assert calls_in(trips) == [PING, BATCH]
