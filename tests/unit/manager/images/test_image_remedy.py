"""The advice for a task whose node cannot fetch or store an image."""

import pytest

from core.model import ContainerSpec, Node, NodeDescription, Task, TaskSpec, TaskState, TaskStatus
from manager.diagnosis.remedies import remedy
from manager.state.store import View
from manager.state.store.tables import Tables


def test_advice_names_the_holders_and_no_registry() -> None:
    image = "pyswarm.invalid/web@sha256:" + "a" * 64
    status = TaskStatus(state=TaskState.REJECTED, err=f"image {image} is not on this node and cannot be pulled: ...")
    task = Task(id="t", spec=TaskSpec(container=ContainerSpec(image=image)), status=status, node_id="n")
    tables = Tables()
    tables.put(Node("n", description=NodeDescription(hostname="w1")))
    advice, _ = remedy(View(tables), task)
    assert "let w1 reach their nodes on TCP port 7947" in advice
    assert "registry" not in advice


@pytest.mark.parametrize("error", ["mkdir /x: no space left on device", "cannot be pulled: No space left on device"])
def test_advice_for_a_full_disk_blames_neither_the_spec_nor_the_image(error: str) -> None:
    task = Task(id="t", status=TaskStatus(state=TaskState.REJECTED, err=error), node_id="n")
    advice, _ = remedy(View(Tables()), task)
    assert "no free bytes or inodes" in advice
