"""From an engine's /info to the scheduler's objections to tasks with CDI devices or GPUs."""

from dataclasses import replace

import pytest

from core.model import ContainerSpec, RunOptions, TaskSpec
from manager.scheduler.fits import objections_on
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node
from worker.executor.docker.describe import description

INFO = {"Name": "w1", "Architecture": "x86_64", "OSType": "linux", "NCPU": 2, "MemTotal": 2**30}
NVIDIA, AMD = "nvidia.com/gpu=all", "amd.com/gpu=0"


@pytest.mark.parametrize(
    ("version", "devices", "options", "objection"),
    [
        ("28.2.0", [NVIDIA], RunOptions(devices=(NVIDIA,)), ""),
        ("28.2.0", [AMD], RunOptions(devices=(NVIDIA,)), f"has no CDI device {NVIDIA}"),
        ("29.0.1", [], RunOptions(devices=(NVIDIA,)), f"has no CDI device {NVIDIA}"),
        ("29.0.1", [], RunOptions(gpus=(f"driver=cdi,device={NVIDIA}",)), f"has no CDI device {NVIDIA}"),
        ("26.1.5+dfsg1", [], RunOptions(devices=(NVIDIA,)), ""),
        ("29.3.0", [AMD], RunOptions(gpus=("all",)), ""),
        ("29.2.0", [AMD], RunOptions(gpus=("all",)), "its engine offers no GPUs"),
    ],
)
def test_task_goes_only_to_a_node_that_may_have_its_device(
    version: str, devices: list[str], options: RunOptions, objection: str
) -> None:
    info = INFO | {"ServerVersion": version, "CDISpecDirs": ["/etc/cdi"]}
    if devices:
        info["DiscoveredDevices"] = [{"Source": "cdi", "ID": name} for name in devices]
    cluster = SmallCluster()
    node = cluster.put_node(replace(make_node("w1"), description=description(info)))
    wanted = replace(spec(), task=TaskSpec(container=ContainerSpec(image="busybox", run_options=options)))
    (task,) = cluster.live(cluster.create(wanted).id)
    reasons = [text.partition(": ")[0] for item in objections_on(cluster.store, task, node) for text in item.reasons]
    assert (task.node_id, reasons) == (("", [objection]) if objection else ("w1", []))
