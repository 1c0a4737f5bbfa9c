"""What the real apprise sends for a message. A stub takes the place of the network."""

import json
import smtplib
from typing import Any
from unittest.mock import MagicMock

import pytest
import requests

from pyswarm.daemon.leader import apprise_process

pytestmark = pytest.mark.filterwarnings("ignore:'imghdr' is deprecated")  # apprise imports it
Sent = list[dict[str, Any]]


@pytest.fixture(autouse=True)
def sent(monkeypatch: pytest.MonkeyPatch) -> Sent:
    """Collect the JSON of each request, with its `url` and `timeout`."""

    def send(session: object, request: requests.PreparedRequest, timeout: object, **_: object) -> MagicMock:
        found.append({**json.loads(request.body), "url": request.url, "timeout": timeout})
        return MagicMock(status_code=200, content=b'{"requestId": "1"}', headers={})

    found: Sent = []
    monkeypatch.setattr(requests.Session, "send", send)
    return found


def run(url: str, **fields: object) -> bool:
    usual = {"url": url, "title": "title", "body": "body", "is_end": False, "key": "k1", "closes": [], "reached": []}
    return apprise_process.run({**usual, **fields})


@pytest.mark.parametrize(
    ("url", "key", "action", "actions"),
    [
        ("pagerduty://a@b", "dedup_key", "event_action", ["trigger", "resolve"]),
        ("pagerduty://a@b?action=trigger", "dedup_key", "event_action", ["trigger", "trigger"]),
        ("splunk://a@b", "entity_id", "message_type", ["CRITICAL", "RECOVERY"]),
    ],
)
def test_all_clear_has_the_key_of_its_incident(sent: Sent, url: str, key: str, action: str, actions: list[str]) -> None:
    assert run(url)
    assert run(url, title="Resolved", is_end=True)
    assert [item[key] for item in sent] == ["k1", "k1"]
    assert [item[action] for item in sent] == actions


@pytest.mark.parametrize("url", ["opsgenie://token", "jira://token"])
def test_all_clear_closes_the_alert_by_its_alias_and_a_test_opens_one(sent: Sent, url: str) -> None:
    assert run(url)
    assert run(url, is_end=True)
    assert run(url, is_end=True, key="")
    problem, all_clear, test = sent
    assert problem["alias"] == "k1"
    assert all_clear["url"] == f"{problem['url']}/k1/close?identifierType=alias"
    assert test["url"] == problem["url"]


def test_further_incidents_are_closed_before_the_message(sent: Sent) -> None:
    assert run("pagerduty://a@b", closes=["k2", "k3"])
    events = [(item["dedup_key"], item["event_action"]) for item in sent]
    assert events == [("k2", "resolve"), ("k3", "resolve"), ("k1", "trigger")]
    assert run("opsgenie://token", closes=["k2"])
    assert sent[3]["url"].endswith("/k2/close?identifierType=alias")


@pytest.mark.parametrize("url", ["discord://1/token", "pagerduty://a@b?action=trigger", "splunk://a@b?entity_id=own"])
def test_receiver_without_our_incidents_gets_only_the_message(sent: Sent, url: str) -> None:
    assert run(url, closes=["k2", "k3"])
    assert len(sent) == 1


def test_long_text_is_cut_and_a_slow_receiver_gets_time_unless_the_url_differs(sent: Sent) -> None:
    for query in ("", "?overflow=upstream&rto=3", "?rto=99"):
        assert run(f"pagerduty://a@b{query}", body="x" * 1800)
    assert [len(item["payload"]["summary"]) <= 1024 for item in sent] == [True, False, True]
    assert [item["timeout"][1] for item in sent] == [15, 3, 20]


@pytest.mark.parametrize(("url", "field"), [("discord://1/token", "content"), ("mmost://127.0.0.1/token", "text")])
def test_markdown_stays_text_within_the_limit(sent: Sent, url: str, field: str) -> None:
    assert run(url, title="a_b", body="[link](x)")
    assert sent[0][field].splitlines() == [r"a\_b", r"\[link\]\(x\)"]
    assert run(url, body="*" * 3000)
    assert len(sent[1][field]) <= {"content": 2000, "text": 4000}[field]


def test_mail_on_port_465_begins_with_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SMTP", "SMTP_SSL"):
        monkeypatch.setattr(smtplib, name, MagicMock(side_effect=ConnectionRefusedError))
    run("mailtos://me%40example.com:password@127.0.0.1:465?from=a@example.com&to=b@example.com")
    assert (smtplib.SMTP.call_count, smtplib.SMTP_SSL.call_count) == (0, 1)


def test_invalid_setting_is_reported_without_the_others(capsys, caplog) -> None:
    assert not run("json://me:hunter2@127.0.0.1?method=none")
    output = capsys.readouterr().out + caplog.text
    assert ("method" in output, "hunter2" in output) == (True, False)
