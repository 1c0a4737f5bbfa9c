"""Files that Compose accepts are deployed, or refused with their line."""

from pathlib import Path

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster
from worker.executor.labels import task_labels

pytestmark = pytest.mark.usefixtures("cluster")
LONG = "worker" * 12


async def run(pyswarm: PyswarmCli, folder: Path, command: str, *texts: str):
    paths = [folder / f"{number}.yml" for number in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    return await pyswarm.run("stack", command, "--resolve-image=never", *(f"-c={path}" for path in paths), "s")


async def test_any_name_of_compose_is_a_dns_name_and_a_label(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path):
    text = f"""
    services:
      shop.index: {{image: x}}
      shop.log: {{image: x, x-sidecar-of: shop-index}}
      front: {{image: x, depends_on: [shop.index]}}
      _tools_: {{image: x}}
      {LONG}1: {{image: x}}
      {LONG}2: {{image: x}}
    """
    deployed = await run(pyswarm, tmp_path, "deploy", text)
    assert deployed.exit == 0, deployed.stderr
    assert (await run(pyswarm, tmp_path, "plan", text)).stdout == "No changes.\n"
    specs = {service.spec.task.networks[0].aliases[0]: service.spec for service in cluster.store.services()}
    assert specs.keys() == {"shop.index", "shop.log", "front", "_tools_", f"{LONG}1", f"{LONG}2"}
    assert specs["shop.index"].name == specs["front"].depends_on[0].service == "s_shop-index"
    assert specs["shop.log"].labels["pyswarm.sidecar-of"] == "s_shop-index"

    tasks = {task.service_name: task for task in cluster.store.tasks()}
    for key in specs.keys() - {"shop.log"}:
        task = tasks[specs[key].name]
        labels = {**task.spec.container.labels, **task_labels(task, "cluster", "node")}
        assert (labels["com.docker.compose.project"], labels["com.docker.compose.service"]) == ("s", key)
    assert specs["front"].task.container.labels == {"com.docker.stack.namespace": "s"}, "new labels restart tasks"


async def test_override_file_with_only_a_comment_changes_nothing(pyswarm: PyswarmCli, tmp_path):
    text = "services: {app: {image: x}}"
    assert (await run(pyswarm, tmp_path, "deploy", text)).exit == 0
    assert (await run(pyswarm, tmp_path, "plan", text, "# nothing yet\n")).stdout == "No changes.\n"
    assert "0.yml:1: this is not a compose file" in (await run(pyswarm, tmp_path, "plan", "", "# nothing\n")).stderr


@pytest.mark.parametrize(("switch", "warns"), [("enable_ipv6: false", False), ("internal: false", True)])
async def test_ipv6_subnet_is_unused_without_ipv6(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path, switch, warns):
    text = f"""
    services: {{app: {{image: x}}}}
    networks: {{default: {{{switch}, ipam: {{config: [{{subnet: 172.29.7.0/24}}, {{subnet: "fd00:7::/64"}}]}}}}}}
    """
    result = await run(pyswarm, tmp_path, "deploy", text)
    assert (result.exit, "add `enable_ipv6: true`" in result.stderr) == (0, warns)
    (spec,) = [network.spec for network in cluster.store.networks() if network.spec.name == "s_default"]
    assert (spec.ipv6, [item.subnet for item in spec.subnets]) == (False, ["172.29.7.0/24"])
    assert "differs" not in (await run(pyswarm, tmp_path, "plan", text)).stderr


async def test_spellings_that_only_compose_knows(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path):
    text = """
    services:
      a: {image: x, deploy: {restart_policy: {condition: unless-stopped}}, stop_grace_period: 1w1d1h}
      b: {image: x, restart: none}
    networks: {default: {driver_opts: {com.docker.network.bridge.name: br0}}}
    """
    assert (await run(pyswarm, tmp_path, "deploy", text)).exit == 0
    a, b = (cluster.store.service_by_name(name).spec.task for name in ("s_a", "s_b"))
    assert (a.restart.condition.name, b.restart.condition.name) == ("ANY", "NONE")
    assert a.container.stop_grace_period == 193 * 3600 * 10**9


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ("dns:\n    - 192.0.2.1\n    - dns.example", "7: services.a-b.dns[1]: the name server 'dns.example' is not"),
        ("volumes:\n    - /a:/a\n    - /b:b", "7: services.a-b.volumes[1]: invalid mount target"),
        ("deploy:\n      resources:\n        limits: {memory: 1m}", "7: services.a-b.deploy.resources.limits.memory: "),
        ("init: true\n    isolation: process", "6: services.a-b.isolation: "),
        ("ulimits:\n      nofile: 9\n      NPROC: 9", "7: services.a-b.ulimits.NPROC: invalid ulimit"),
        ("init: true\n  A.b: {image: x}", "6: services.A.b: in the cluster, it would have the same name as a-b"),
    ],
)
async def test_refusal_has_its_line(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path, lines, error):
    text = f"services:\n  first: {{image: x}}\n  a-b:\n    image: x\n    {lines}\n"
    result = await run(pyswarm, tmp_path, "deploy", text)
    assert (result.exit, list(cluster.store.services())) == (1, [])
    assert f"0.yml:{error}" in result.stderr
