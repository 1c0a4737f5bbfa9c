"""The texts about a failed release fit what has happened."""

from dataclasses import replace

from core.model import Task, TaskState
from tests.api.stacks.shop import LONG_WATCH, Shop
from tests.support.waiting import eventually


async def crash(shop: Shop, image: str) -> None:
    """Let a running task with this image fail, as soon as there is one."""

    def find() -> Task | None:
        running = (task for task in shop.cluster.store.tasks() if task.status.state is TaskState.RUNNING)
        return next((task for task in running if task.spec.container.image == image), None)

    await eventually(f"{image} runs", find)
    task = find()
    status = replace(task.status, state=TaskState.FAILED, err="task: non-zero exit (1)")
    await shop.cluster.write(lambda tx: tx.change(tx.task(task.id), status=status))


async def test_release_that_fails_in_its_watch_is_not_said_to_have_stayed_down(shop: Shop):
    shop.write(2, **LONG_WATCH)
    async with shop.pyswarm.on_a_terminal(*shop.command) as terminal:
        await terminal.shows("the change is live")
        await crash(shop, "app:2")
        await terminal.shows("Release 2 of shop came up, but then failed:")
    assert "did not come up" not in terminal.text


async def test_failed_revert_names_the_mounted_files_that_it_cannot_restore(shop: Shop):
    web = {"volumes": ["/srv/web.yml:/etc/web.yml:ro", "/etc/localtime:/etc/localtime:ro"]}
    web["deploy"] = {"restart_policy": {"condition": "any", "max_attempts": 2}}
    assert (await shop.deploy(2, **web)).exit == 0
    shop.cluster.agents.crashes = {"app:2", "app:3"}
    failed = await shop.deploy(3, **web)
    assert "The revert has failed too" in failed.stderr
    assert (
        "A revert does not restore mounted files. If you have changed one, undo that: /srv/web.yml\n" in failed.stderr
    )
