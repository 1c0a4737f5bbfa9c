"""The remedies for a stack's service fit its file and its release."""

from dataclasses import replace

import pytest

from core.model import ContainerSpec, StatusCode, Task, TaskSpec, TaskState, TaskStatus, UpdateState, UpdateStatus
from core.settings.labels import STACK
from core.settings.releases import Revert
from manager.diagnosis import Code, of_service
from manager.diagnosis.remedies import remedy
from manager.state.store import Store
from tests.support.memory.releases import request_for, server, submit
from tests.support.memory.small_cluster import SmallCluster


@pytest.mark.parametrize(
    ("error", "code", "key", "flag"),
    [
        ("", StatusCode.OUT_OF_MEMORY, "`deploy.resources.limits.memory`", "--limit-memory"),
        ("unhealthy container", "", "`healthcheck.start_period`", "--health-start-period"),
        ("unable to find user", "", "`user`", "--user"),
    ],
)
def test_remedy_names_the_key_of_the_file_instead_of_a_command(error: str, code: str, key: str, flag: str):
    spec = TaskSpec(ContainerSpec(labels={STACK: "shop"}))
    alone = Task(status=TaskStatus(state=TaskState.FAILED, err=error, code=code))
    assert flag in remedy(Store(), alone).command
    found = remedy(Store(), replace(alone, spec=spec))
    assert found.words.endswith(f"{key} in the compose file")
    assert not found.command


@pytest.mark.parametrize(
    ("revert", "command"),
    [(Revert.DEFAULT, "pyswarm stack releases shop"), (Revert.NEVER, "pyswarm service rollback web")],
)
def test_paused_update_advises_a_rollback_only_if_its_release_does_not_revert(revert: Revert, command: str):
    cluster = SmallCluster(nodes=1)
    submit(cluster, request_for(server("web", "web:1")))
    cluster.run_agents()
    cluster.wait(60)
    submit(cluster, request_for(server("web", "web:2"), revert=revert))
    cluster.settle()
    paused = replace(cluster.named("web"), update_status=UpdateStatus(UpdateState.PAUSED))
    findings = of_service(cluster.store, paused, cluster.now)
    assert [item.command for item in findings if item.code is Code.UPDATE] == [command]
