"""A task tells its node whether the policy `safe` applies."""

from tests.support.memory.site import Site, app


def test_only_the_tasks_of_a_safe_release_are_marked():
    site = Site()
    site.deploy(app("web", "web:1"))
    site.create(app("plain", "plain:1"))
    assert {task.spec.container.image: task.is_safe for task in site.store.tasks()} == {"web:1": True, "plain:1": False}
