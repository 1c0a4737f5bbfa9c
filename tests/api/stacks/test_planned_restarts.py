"""`plan` says that a change restarts tasks exactly if the deployment then replaces them."""

import pytest

CHANGES = (
    "restart: always",
    "restart: on-failure",
    "stop_grace_period: 10s",
    "stop_grace_period: 11s",
    "expose: [80]",
    "deploy: {restart_policy: {delay: 5s}}",
    "deploy: {restart_policy: {delay: 0s}}",
    "deploy: {placement: {max_replicas_per_node: 3}}",
    "deploy: {placement: {preferences: [spread: node.labels.zone]}}",
    "deploy: {placement: {constraints: [node.id!=x]}}",
    "deploy: {update_config: {parallelism: 2}}",
)


@pytest.mark.parametrize("keys", CHANGES)
async def test_plan_predicts_the_restart(pyswarm, cluster, keys: str) -> None:
    arguments = ("--resolve-image=never", "--detach", "-c", "-", "shop")
    await pyswarm("stack", "deploy", *arguments, stdin="services: {web: {image: web}}")
    before = set(cluster.tasks)
    changed = f"services: {{web: {{image: web, {keys}}}}}"
    plan = await pyswarm.run("stack", "plan", *arguments, stdin=changed)
    await pyswarm("stack", "deploy", *arguments, stdin=changed)
    assert ("restarts its tasks" in plan.stdout) == (set(cluster.tasks) != before), plan.stdout
