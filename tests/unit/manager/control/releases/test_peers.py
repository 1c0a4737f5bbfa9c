"""What the tasks of a release learn about the other tasks of their service, and what the plan learns from them."""

from core.model import Task, TaskState
from core.settings import updates
from core.settings.releases import State
from manager.control.releases.steps import cancel_release
from tests.unit.manager.control.releases.site import Site, app
from tests.unit.manager.test_intersections import ONE_AT_A_TIME


def newest_task(site: Site) -> Task:
    return max(site.store.tasks(), key=lambda task: task.meta.created_at)


def test_server_error_is_usual_only_for_a_version_that_a_release_has_kept():
    def version(number: int):
        return app("db", f"db:{number}", host="shop.test", update=ONE_AT_A_TIME, labels={updates.SWITCH: "false"})

    site = Site()
    site.deploy(version(1))
    for number in (2, 3):
        site.send(version(2))
        site.run(5)
        assert (site.running_images("db"), newest_task(site).peers.has_run) == (["db:2"], False)
        site.write(lambda tx: cancel_release(tx, "shop", "ann"))
        assert site.finish(number).state == State.REVERTED
        assert newest_task(site).peers.has_run
    site.deploy(version(2))
    site.report(newest_task(site).id, TaskState.FAILED, 1)
    assert newest_task(site).peers.has_run
