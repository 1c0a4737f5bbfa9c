"""A team's receiver gets only that team's problems."""

from core.model import NodeState, NodeStatus, Notifier
from manager.notifications import damping
from pyswarm.daemon.leader.notifications import Notifications
from tests.support.servers.receivers import web_hook


async def test_receiver_of_a_team_gets_no_other_problems(gateway, cluster, pyswarm, monkeypatch) -> None:
    for name in ("URGENT_DELAY", "OTHER_DELAY"):
        monkeypatch.setattr(damping, name, 0)
    for stack in ("shop", "blog"):
        await pyswarm("team", "update", stack, "--max-tasks=1", "--allow=network:bridge")
        await pyswarm(
            "service",
            "create",
            "-d",
            "--no-resolve-image",
            f"--name={stack}_web",
            "--constraint=node.labels.a==b",
            "busybox",
        )
    lost = await cluster.add_node("w1")
    await cluster.write(lambda tx: tx.change(tx.node(lost.id), status=NodeStatus(NodeState.DOWN)))
    with web_hook() as receiver:
        await pyswarm("notify", "add", "--team=shop", "chat", receiver.url)
        assert "nobody gets a message" in (await pyswarm.run("status")).stdout
        await pyswarm("notify", "add", "admins", receiver.url)

    await Notifications(cluster).check()
    of_team = cluster.store.named(Notifier, "chat")
    own = {"service shop_web", "team shop (quota)"}
    assert {alert.title for alert in of_team.alerts} == own
    assert "blog" not in repr(of_team.queue)
    of_admins = cluster.store.named(Notifier, "admins")
    assert {alert.title for alert in of_admins.alerts} > own | {"service blog_web", "node w1"}
    assert "(team shop)" in (await pyswarm("notify", "ls")).stdout
    assert "pyswarm notify rm chat" in (await pyswarm.run("team", "rm", "shop")).stderr


async def test_receiver_needs_an_existing_team(gateway, pyswarm) -> None:
    with web_hook() as receiver:
        add = ("notify", "add", "chat", receiver.url)
        assert "there is no team" in (await pyswarm.run(*add, "--team=shops")).stderr


async def test_service_that_is_removed_during_a_check_stops_no_messages(gateway, cluster, pyswarm, monkeypatch) -> None:
    monkeypatch.setattr(damping, "OTHER_DELAY", 0)
    with web_hook() as receiver:
        for team in ("blog", "shop"):
            await pyswarm("team", "update", team, "--max-tasks=1", "--allow=network:bridge")
            await pyswarm("service", "create", "-d", "--no-resolve-image", f"--name={team}_web", "busybox")
            await pyswarm("notify", "add", f"--team={team}", team, receiver.url)
    read_statuses = cluster.control.service_statuses

    async def read_after_removal(filters):
        if cluster.store.service_by_name("blog_web"):
            await cluster.control.remove_service("blog_web")
        return await read_statuses(filters)

    monkeypatch.setattr(cluster.control, "service_statuses", read_after_removal)
    await Notifications(cluster).check()
    assert [alert.title for alert in cluster.store.named(Notifier, "shop").alerts] == ["team shop (quota)"]
