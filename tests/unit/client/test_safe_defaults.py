"""The defaults of the release policy `safe`, with the orders that the leader chooses."""

from pathlib import Path

import pytest

from core.clock import SECOND
from core.settings import ready, updates
from core.settings.volumes import SHARING
from manager.releases.plan.defaults import with_default_orders
from manager.rules.update_order import exclusive_needs
from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.safe_defaults import stated_updates, with_chosen_order, with_safe_defaults
from pyswarm.common import api
from pyswarm.common.spec_changes import changes
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.releases import read_wanted_service
from pyswarm.daemon.wire.service import read_service_spec, show_service_spec

SHOP = """
services:
  web:
    build: .
    x-routes: [{host: shop.test, port: 8000}]
    volumes: [media:/media]
    depends_on: {migrate: {condition: service_completed_successfully}}
  worker: {build: ., volumes: [media:/media]}
  migrate: {build: ., volumes: [media:/media]}
  nightly: {build: ., deploy: {mode: replicated-job}}
  db: {image: postgres, ports: ["5432:5432"], volumes: [data:/data], healthcheck: {test: pg_isready}}
  dump: {image: postgres, volumes: [data:/data]}
volumes: {media: {}, data: {}}
"""


def specs_of(text: str, folder: Path, is_safe: bool = True) -> dict[str, api.ServiceSpec]:
    (folder / "compose.yaml").write_text(text)
    stack = load([str(folder / "compose.yaml")], {}, name="s")
    services = [service_body(stack, "s", key) for key in stack.services]
    if is_safe:
        services = with_safe_defaults(services, stack)
        stated = stated_updates(services, stack)
        wanted = [read_wanted_service(Fields({"Spec": spec, "Stated": stated.get(spec["Name"])})) for spec in services]
        chosen = map(show_service_spec, with_default_orders(wanted, []))
        services = [with_chosen_order(spec, own) for spec, own in zip(services, chosen, strict=True)]
    return {item["Name"]: item for item in services}


def orders(spec: api.ServiceSpec) -> list[str | None]:
    return [spec.get(key, {}).get("Order") for key in ("UpdateConfig", "RollbackConfig")]


def sharing(spec: api.ServiceSpec) -> str | None:
    return spec["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"]["Labels"].get(SHARING)


def test_only_the_web_server_starts_first_and_no_task_is_replaced(tmp_path: Path):
    safe, plain = specs_of(SHOP, tmp_path), specs_of(SHOP, tmp_path, is_safe=False)
    assert safe["s_web"]["UpdateConfig"] == {"Parallelism": 1, "Monitor": 20 * SECOND, "Order": "start-first"}
    assert [orders(safe[name]) for name in ("s_web", "s_worker", "s_db")] == [["start-first"] * 2, *[[None] * 2] * 2]
    assert [sharing(safe[name]) for name in ("s_web", "s_worker", "s_db")] == ["all", "all", None]
    assert ready.FAMILY.read(safe["s_db"]["Labels"]) == ready.Settings(frozenset({5432}), 300 * SECOND)
    assert [safe[name] == plain[name] for name in ("s_migrate", "s_nightly")] == [True, True]
    assert not any(change.restarts_tasks for name in safe for change in changes(plain[name], safe[name], {}))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("worker: {build: .,", "worker: {build: ./other,"),
        ("worker: {build: .,", "worker: {build: ., scale: 2,"),
        ("worker: {build: ., volumes: [media:/media]", "worker: {build: ., volumes: ['media:/media:ro']"),
        ("{media: {}", "{media: {labels: {pyswarm.volume.sharing: one}}"),
    ],
)
def test_sharing_is_not_guessed(old: str, new: str, tmp_path: Path):
    web = specs_of(SHOP.replace(old, new), tmp_path)["s_web"]
    assert (sharing(web) == "all", orders(web)) == (False, [None, None])


def test_label_lists_the_tcp_ports(tmp_path: Path):
    text = 'services: {a: {image: a, ports: ["53:53/udp", "1:80"], expose: [81, "90-91/tcp", "54/udp"]}}'
    assert specs_of(text, tmp_path)["s_a"]["Labels"][ready.LABEL] == "80,81,90,91"


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ("ports: [{target: 80, published: 80, mode: host}]", "mode host"),
        ("network_mode: host", "host's network"),
        ("networks: {n: {ipv4_address: 10.9.0.9}}", "fixed address"),
        ("devices: [/dev/ttyUSB0]", "device"),
        ("deploy: {placement: {max_replicas_per_node: 1}}", "tasks on a node are limited"),
        ("deploy: {labels: {pyswarm.ordered: 'true'}}", "ordered"),
        ("volumes: [/srv:/srv]", "write to /srv"),
        ("volumes: [vol:/v]", "volume s_vol allows one writer"),
        ("deploy: {update_config: {order: stop-first}}", ""),
        ("deploy: {labels: {pyswarm.ready: 'off'}}", ""),
    ],
)
def test_service_stays_stop_first(keys: str, reason: str, tmp_path: Path):
    rest = "volumes: {vol: {}}\nnetworks: {n: {ipam: {config: [{subnet: 10.9.0.0/24}]}}}"
    specs = specs_of(f"services: {{a: {{image: a, expose: [80], {keys}}}}}\n{rest}", tmp_path)
    assert "start-first" not in orders(specs["s_a"])
    assert reason in str(list(exclusive_needs(read_service_spec(specs["s_a"]))))


def test_volume_of_a_sidecar_keeps_its_main_service_stop_first(tmp_path: Path):
    text = (
        "services: {a: {image: a, expose: [80]}, b: {image: b, x-sidecar-of: a, volumes: [vol:/v]}}\nvolumes: {vol: {}}"
    )
    specs = specs_of(text, tmp_path)
    assert (orders(specs["s_a"]), "UpdateConfig" in specs["s_b"]) == ([None, None], False)


@pytest.mark.parametrize(
    ("keys", "switches", "drains"),
    [
        ("expose: [80]", True, True),
        ("expose: [80], deploy: {update_config: {parallelism: 1, delay: 10s}}", True, True),
        ("expose: [80], deploy: {replicas: 3, update_config: {monitor: 1m}}", True, True),
        ("expose: [80], deploy: {replicas: 3, update_config: {parallelism: 3}}", True, True),
        ("expose: [80], deploy: {replicas: 3, update_config: {parallelism: 2}}", False, True),
        ("expose: [80], deploy: {replicas: 3, update_config: {delay: 10s}}", False, True),
        ("expose: [80], deploy: {update_config: {order: stop-first}}", False, False),
        ("expose: [80], volumes: [/srv:/srv]", False, False),
        ("deploy: {update_config: {order: start-first}}", False, False),
    ],
)
def test_file_decides_whether_a_service_switches(tmp_path: Path, keys: str, switches: bool, drains: bool):
    labels = specs_of(f"services: {{a: {{image: a, {keys}}}}}", tmp_path)["s_a"]["Labels"]
    assert (updates.SWITCH in labels, updates.DRAIN_TIMEOUT in labels) == (switches, drains)


@pytest.mark.parametrize(
    ("labels", "ends"), [("", True), (f"{updates.DRAIN_TIMEOUT}=30s", False), (f"{updates.END_STREAMS}=false", False)]
)
def test_streams_end_unless_the_file_says_otherwise_and_this_restarts_no_task(tmp_path: Path, labels: str, ends: bool):
    text = f"services: {{a: {{image: a, x-routes: [{{host: a.test, port: 80}}], deploy: {{labels: [{labels}]}}}}}}"
    earlier = specs_of(text, tmp_path, is_safe=False)["s_a"]
    spec = specs_of(text, tmp_path)["s_a"]
    assert updates.FAMILY.read(spec["Labels"]).end_streams == ends
    assert not any(change.restarts_tasks for change in changes(earlier, spec, {}))
