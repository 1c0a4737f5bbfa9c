"""The leader stores the specs that the last release has stored, so an upgrade changes no service."""

import json
import subprocess
import sys
from itertools import product
from pathlib import Path

import pytest

from manager.releases.plan.defaults import with_default_orders
from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.safe_defaults import stated_updates, with_chosen_order, with_safe_defaults
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.releases import read_wanted_service
from pyswarm.daemon.wire.service import read_service_spec, show_service_spec
from tests.support.servers.versions import unpack_last_release

pytestmark = pytest.mark.slow
_RELEASED_CODE = """
import json, sys
from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.safe_defaults import stated_updates, with_safe_defaults
from manager.releases.plan.defaults import with_default_orders
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.releases import read_wanted_service
from pyswarm.daemon.wire.service import show_service_spec
stack = load(["-"], {}, sys.stdin.read(), name="s")
sent = with_safe_defaults([service_body(stack, "s", key) for key in stack.services], stack, can_end_streams=True)
stated = stated_updates(sent, stack)
wanted = [read_wanted_service(Fields({"Spec": spec, "Stated": stated.get(spec["Name"])})) for spec in sent]
print(json.dumps([show_service_spec(spec) for spec in with_default_orders(wanted, [])]))
"""
CLIENTS = [{}, {"expose": [80]}, {"ports": ["53/udp"]}, {"x-routes": ["a.test:80"]}]
NEEDS = [
    {"volumes": [mount]} for mount in ("one:/v", "one:/v:ro", "shared:/v", "outside:/v", "/v", "/srv:/v", "/srv:/v:ro")
] + [
    {"ports": [{"target": 80, "mode": "host"}]},
    {"network_mode": "host"},
    {"networks": {"fixed": {"ipv4_address": "10.9.0.9"}}},
    {"devices": ["/dev/ttyUSB0"]},
    {"runtime": "runsc"},
    {"tmpfs": ["/tmp"]},
    {"x-autoscale": {"replicas": "1-3", "cpu": "1"}, "deploy": {"update_config": {"delay": "1s"}}},
]
DEPLOYS = [
    {},
    {"mode": "global", "update_config": {"parallelism": 1}},
    {"mode": "replicated-job"},
    {"placement": {"max_replicas_per_node": 1}},
    {"replicas": 3},
    {"rollback_config": {"order": "stop-first"}},
    {"rollback_config": {"delay": "1s"}},
    *({"replicas": 3, "update_config": {"parallelism": count}} for count in (0, 2, 3)),
    *({"update_config": {"order": order}} for order in ("start-first", "stop-first")),
    *({"labels": [label]} for label in ("pyswarm.ready=off", "pyswarm.ordered=true", "pyswarm.update.switch=false")),
    {"labels": ["pyswarm.update.drain-timeout=1m"]},
]


def many_services() -> str:
    """Return a file with combinations of all that decides about the order."""
    others = [*NEEDS, *({"deploy": deploy} for deploy in DEPLOYS)]
    others += [NEEDS[0] | {"deploy": {"update_config": {"order": "start-first"}}}]
    services = {}
    for number, (clients, other, role) in enumerate(product(CLIENTS, others, ("alone", "needed", "with a sidecar"))):
        if "x-routes" in clients and ("network_mode" in other or other == {"deploy": {"mode": "replicated-job"}}):
            continue
        services[f"a{number}"] = {"image": "a", **clients, **other}
        if role == "needed":
            services[f"b{number}"] = {"image": "b", "depends_on": [f"a{number}"]}
        elif role == "with a sidecar" and not other.keys() - {"tmpfs", "volumes"}:
            services[f"b{number}"] = {"image": "b", "x-sidecar-of": f"a{number}", "volumes": ["one:/v"]}
    volumes = {"one": {}, "shared": {"labels": {"pyswarm.volume.sharing": "all"}}, "outside": {"external": True}}
    networks = {"fixed": {"ipam": {"config": [{"subnet": "10.9.0.0/24"}]}}}
    return json.dumps({"services": services, "volumes": volumes, "networks": networks})


def test_leader_chooses_what_the_last_release_has_chosen(tmp_path: Path):
    text = many_services()
    command = [sys.executable, "-c", _RELEASED_CODE]
    output = subprocess.check_output(command, input=text, text=True, cwd=unpack_last_release(tmp_path))
    stack = load(["-"], {}, text, name="s")
    sent = with_safe_defaults([service_body(stack, "s", key) for key in stack.services], stack)
    stated = stated_updates(sent, stack)
    wanted = [read_wanted_service(Fields({"Spec": spec, "Stated": stated.get(spec["Name"])})) for spec in sent]
    by_leader = with_default_orders(wanted, [])
    for released, spec, stored in zip(json.loads(output), sent, by_leader, strict=True):
        assert json.loads(json.dumps(show_service_spec(stored))) == released
        assert read_service_spec(with_chosen_order(spec, released)) == stored
