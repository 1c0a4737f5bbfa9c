"""Routes and canaries in the `explain` commands."""

from dataclasses import replace

from core.model import UpdateState, UpdateStatus
from core.settings.labels import STACK
from manager.orchestrator.update_details import canary_errors, with_message
from manager.routing.settings import change_router
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

CREATE = ("service", "create", "-d", "--no-resolve-image", "--name=web", f"--label={STACK}=shop", "--route=a.test:80")


async def test_both_commands_name_a_broken_route_and_exit_with_0(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm(*CREATE, "nginx")
    await cluster.write(lambda tx: change_router(tx, image_error="haproxy is missing"))
    for arguments in (("service", "explain", "web"), ("stack", "explain", "shop")):
        result = await pyswarm.run(*arguments)
        assert (result.exit, "no router runs: haproxy is missing" in result.stdout) == (0, True)


async def test_canary_that_was_rolled_back_is_explained_with_its_errors(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm(*CREATE, "nginx")
    status = UpdateStatus(UpdateState.ROLLBACK_COMPLETED, completed_at=cluster.clock.now())
    status = with_message(status, "rollback completed:", canary_errors("7 of 100 requests failed"))
    await cluster.write(lambda tx: tx.update(replace(tx.service_by_name("web"), update_status=status)))
    assert "ago, because 7 of 100 requests failed" in (await pyswarm("service", "explain", "web")).stdout
