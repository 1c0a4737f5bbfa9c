"""The advice for a task whose node cannot fetch an image of the cluster."""

from core.model import ContainerSpec, Task, TaskSpec, TaskState, TaskStatus
from manager.diagnosis.remedies import remedy


def test_advice_names_the_holders_and_no_registry() -> None:
    image = "pyswarm.invalid/web@sha256:" + "a" * 64
    status = TaskStatus(state=TaskState.REJECTED, err=f"image {image} is not on this node and cannot be pulled: ...")
    advice, _ = remedy(Task(id="t", spec=TaskSpec(container=ContainerSpec(image=image)), status=status), "w1")
    assert "let w1 reach their nodes on TCP port 7947" in advice
    assert "registry" not in advice
