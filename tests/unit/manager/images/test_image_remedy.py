"""The advice for a task whose node cannot fetch an image of the cluster."""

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
