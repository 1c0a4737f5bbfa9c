"""`pyswarm notify` with real receivers on loopback, and `pyswarm status`."""

import json
import socket

import pytest

from core.model import NodeState, NodeStatus, Notification
from pyswarm.daemon.leader import delivery
from tests.support.commands.breakage import get
from tests.support.servers.receivers import TOKEN, mail_server, web_hook


@pytest.mark.parametrize("server", [web_hook, mail_server])
async def test_receiver_gets_the_test_and_no_call_shows_its_url(cluster, pyswarm, session, server):
    with server() as receiver:
        await pyswarm("notify", "add", "team", "-", stdin=f"{receiver.url}\r\n")
        await pyswarm("notify", "test", "team")
    assert receiver.titles == ["Test of pyswarm"]
    failed = await pyswarm.run("notify", "test", "team")
    assert (failed.exit, "team has not accepted the test" in failed.stderr) == (1, True)
    listed = await pyswarm("notify", "ls")
    assert TOKEN not in failed.stderr + listed.stdout + str(await get(session, "/pyswarm/notifiers/team"))
    await pyswarm("notify", "rm", "team")
    assert (await pyswarm("notify", "ls", "-q")).stdout == ""


async def test_heartbeat_is_a_plain_request(cluster, pyswarm):
    with web_hook() as receiver:
        await pyswarm("notify", "add", "--heartbeat", "watch", receiver.heartbeat_url)
        await pyswarm("notify", "test", "watch")
        receiver.status = 500
        assert "the status 500" in (await pyswarm.run("notify", "test", "watch")).stderr
    assert receiver.heartbeats == 1


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("team", f"nothing://{TOKEN}"), "apprise cannot use this URL"),
        (("team", f"mailtos://me@example.com:{TOKEN}@127.0.0.1?from=a@example.com&to=b@example.com"), "as %40"),
        (("team", TOKEN), "invalid URL"),
        ((f"json://host/{TOKEN}", "team"), "the name of a notifier is invalid"),
        (("--heartbeat", "team", f"json://host/{TOKEN}"), "must begin with https://"),
    ],
)
async def test_wrong_url_is_refused_without_repeating_it(cluster, pyswarm, arguments, text):
    refused = await pyswarm.run("notify", "add", *arguments)
    assert (refused.exit, text in refused.stderr, TOKEN in refused.stderr) == (1, True, False), refused.stderr


async def test_markup_stays_text_in_a_mail():
    with mail_server() as receiver:
        outcome = await delivery.send(receiver.url, Notification("Problem: web", '<a href="x">link</a>'))
    assert (outcome.error, receiver.content_types) == ("", {"text/plain"})


async def test_receiver_that_hangs_ends_with_a_timeout(monkeypatch):
    monkeypatch.setattr(delivery, "TIMEOUT", 0.5)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        outcome = await delivery.send(f"json://127.0.0.1:{silent.getsockname()[1]}", Notification("title", "body"))
    assert outcome.error == "the receiver has not responded within 0.5 s"


@pytest.mark.parametrize(("limit", "culprit"), [(300, "the receiver"), (0.1, "the program")])
async def test_slow_start_does_not_use_up_the_time_of_the_receiver(monkeypatch, limit, culprit):
    monkeypatch.setattr(delivery, "DIES_WITH_DAEMON", ("sh", "-c", 'sleep 1; exec "$@"', "sh"))
    monkeypatch.setattr(delivery, "TIMEOUT", 0.5)
    monkeypatch.setattr(delivery, "_START_TIMEOUT", limit)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        outcome = await delivery.send(f"json://127.0.0.1:{silent.getsockname()[1]}", Notification("title", "body"))
    assert outcome.error.startswith(culprit)


async def test_message_may_have_arrived_without_a_response_but_not_without_a_connection():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"json://127.0.0.1:{silent.getsockname()[1]}?rto=0.05"
        assert (await delivery.send(url, Notification("title", "body"))).may_have_arrived
        silent.shutdown(socket.SHUT_RDWR)
        assert (await delivery.send(url, Notification("title", "body"))).has_reached_nobody


async def test_second_attempt_skips_the_recipient_that_has_the_mail():
    with mail_server() as receiver:
        url = f"{receiver.url},deleted@example.com"
        first = await delivery.send(url, Notification("title", "body"))
        second = await delivery.send(url, Notification("title", "body"), first.reached)
    assert (receiver.titles, bool(second.error), second.may_have_arrived) == (["title"], True, True)


async def test_mail_with_a_refused_copy_may_have_arrived():
    with mail_server() as receiver:
        outcome = await delivery.send(f"{receiver.url}&cc=deleted@example.com", Notification("title", "body"))
    assert (receiver.titles, outcome.may_have_arrived) == (["title"], True)


async def test_heartbeat_fails_if_the_body_says_that_it_was_ignored():
    with web_hook() as receiver:
        for body, fails in (
            (b"OK (not found)", True),
            (b"OK (rate limited)", True),
            (b"OK", False),
            (b"x" * 99, False),
        ):
            receiver.response = body
            assert bool(await delivery.beat(receiver.heartbeat_url)) == fails


async def test_status_has_findings_risks_and_exit_codes(world):
    await world.create()
    shown = await world.pyswarm("status")
    assert [line for line in shown.stdout.splitlines() if line and not line.startswith(" ")] == [
        "Now",
        "If a node fails",
        "Precautions",
    ]
    assert "pyswarm notify add NAME -" in shown.stdout
    assert (await world.pyswarm.run("status", "--strict")).exit == 2
    await world.cluster.add_node("w1")
    await world.change_node("w1", status=NodeStatus(NodeState.DOWN))
    broken = await world.pyswarm.run("status", "--format", "json")
    assert (broken.exit, [item["Code"] for item in json.loads(broken.stdout)["Findings"]]) == (3, ["node"])
