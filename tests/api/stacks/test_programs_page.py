"""Plans an update of each example in docs/guides/programs.md, and compares its method with the page."""

import re
from pathlib import Path

import pytest

from core.settings.service import settings_of
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.manual import DOCS, read_steps
from tests.support.memory.memory_cluster import MemoryCluster

pytestmark = pytest.mark.usefixtures("cluster")

PAGE = (DOCS / "guides/programs.md").read_text()
EXAMPLES = {step.section: step.text for step in read_steps(PAGE)}


def promised_method(program: str) -> str:
    section = PAGE.partition(f"## {program}\n")[2].partition("\n## ")[0]
    (method,) = re.findall(r"\*\*(switch|stop-first)\*\*", section)
    return method


@pytest.fixture
async def stack(pyswarm: PyswarmCli, tmp_path: Path):
    async def run(command: str, text: str) -> str:
        (tmp_path / "compose.yml").write_text(text)
        flags = ("--resolve-image=never", "--detach", f"--compose-file={tmp_path}/compose.yml")
        result = await pyswarm.run("stack", command, *flags, "s")
        assert result.exit == (2 if command == "plan" else 0), result
        return result.stdout + result.stderr

    (tmp_path / "prometheus.yml").write_text("global: {}")
    await pyswarm("update", "--release-policy", "safe")
    await pyswarm("router", "update", "--acme-accept-terms")
    await pyswarm("secret", "create", "host-key", str(tmp_path / "prometheus.yml"))
    return run


def method_in(output: str) -> str:
    (method,) = re.findall(r"^s_\w+: ([\w-]+), because", output, re.MULTILINE)
    return method


def with_new_image(text: str) -> str:
    return re.sub(r"(image: .*)", r"\1-new", text)


async def planned_method(stack, text: str) -> str:
    await stack("deploy", text)
    return method_in(await stack("plan", with_new_image(text)))


@pytest.mark.parametrize("program", EXAMPLES)
async def test_update_has_the_promised_method(stack, program: str):
    assert await planned_method(stack, EXAMPLES[program]) == promised_method(program)


async def test_changed_settings_restart_prometheus(stack, tmp_path: Path):
    await stack("deploy", EXAMPLES["Prometheus"])
    (tmp_path / "prometheus.yml").write_text("global: {scrape_interval: 5s}")
    assert "s_prometheus: stop-first" in await stack("plan", EXAMPLES["Prometheus"])


async def test_only_the_label_keeps_the_streams_of_gradio(stack, cluster: MemoryCluster):
    async def ends_streams(text: str) -> bool:
        await stack("deploy", text)
        return settings_of(cluster.store.service_by_name("s_app").spec).updates.end_streams

    assert await ends_streams(EXAMPLES["Gradio"].partition("    deploy:")[0])
    assert not await ends_streams(EXAMPLES["Gradio"])


async def test_no_advice_forbids_a_second_task_on_sqlite(stack, pyswarm: PyswarmCli):
    await stack("deploy", EXAMPLES["SQLite"].partition("    labels:")[0].replace("replicas: 2", "replicas: 1"))
    assert "uploads or SQLite" in (await pyswarm("service", "scale", "--detach", "s_api=2")).stderr
    await stack("deploy", EXAMPLES["SQLite"])
    assert (await pyswarm("service", "scale", "--detach", "s_api=3")).stderr == ""
