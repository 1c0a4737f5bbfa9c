"""When a node pulls the image of a task."""

from core.clock import SECOND
from core.model import ContainerSpec, RunOptions
from worker.executor.pull_policy import PullPolicy, may_pull

DIGEST = "@sha256:" + "a" * 64


def spec(policy: str, image: str = "web:1") -> ContainerSpec:
    return ContainerSpec(image=image, run_options=RunOptions(pull_policy=policy))


def test_tag_is_pulled_again_after_its_interval():
    policy, hourly = PullPolicy(), spec("every_1h30m")
    assert policy.is_due(hourly, 0)
    policy.record(hourly, SECOND)
    assert [policy.is_due(hourly, seconds * SECOND) for seconds in (5400, 5401)] == [False, True]
    assert policy.is_due(spec("always"), SECOND)


def test_image_with_a_digest_or_without_a_policy_is_not_refreshed():
    assert not any(PullPolicy().is_due(item, 0) for item in (spec("always", f"web{DIGEST}"), spec(""), spec("never")))


def test_never_does_not_apply_to_the_images_of_the_cluster():
    assert not may_pull(spec("never"))
    assert may_pull(spec("never", f"pyswarm.invalid/shop/web{DIGEST}"))
