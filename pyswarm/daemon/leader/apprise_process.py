"""A program that sends one message with the library apprise. It imports nothing of pyswarm.

Its input is a `Request` as JSON. Its output has a line for each event, so that it is useful even after a kill:

    sending           the program has started, and now contacts the receiver
    warning TEXT      why it has failed; the text may contain parts of the URL
    reached DIGEST    one of the URL's recipients has accepted the message
    unconfirmed       the message may have arrived despite the failure
"""

import hashlib
import inspect
import json
import logging
import re
import sys
from smtplib import SMTPServerDisconnected
from typing import Any, TypedDict
from urllib.parse import quote

import apprise
import requests
from apprise.conversion import text_to_markdown
from apprise.exception import AppriseException
from apprise.plugins import N_MGR, url_to_dict

_READ_TIMEOUT = 15.0
_LONGEST_READ_TIMEOUT = 20.0
"""In seconds. This program must report a missing response before the daemon kills it."""
_MAIL = ("mailto", "mailtos")
_TWO_AT_SIGNS = re.compile(r"\w+://[^/?@]*@[^/?@]*@")
_IMPLICIT_TLS_PORT = "465"
_ALWAYS_MARKDOWN = ("discord", "mmost", "mmosts")
"""These render Markdown even in what apprise sends as plain text."""
_INCIDENT_KEYS = ("dedup", "alias", "entity_id", "external_id", "thirdparty")
"""The names under which apprise's plugins for on-call services take the key of an incident."""
_OPSGENIE_APIS = {"opsgenie": "OPSGENIE_API_LOOKUP", "jira": "JIRA_API_LOOKUP"}
"""The plugins that use Opsgenie's API, each with the name of its table of URLs."""
_CLOSING = "The problems of this incident have ended, or are part of a newer one."

Settings = dict[str, Any]


class Request(TypedDict):
    url: str
    title: str
    """If it is empty, the program only checks the URL."""
    body: str
    is_end: bool
    key: str
    closes: list[str]
    """The keys of further incidents to close, if the receiver has incidents."""
    reached: list[str]
    """The recipients to skip, from the output of earlier runs."""


class _Events(logging.Handler):
    """Derives events from apprise's log, because its plugins catch all exceptions, and return only a boolean."""

    def emit(self, record: logging.LogRecord) -> None:
        lacks_response = isinstance(sys.exception(), requests.ReadTimeout)
        is_mail_cut = record.funcName == "sendmail" and isinstance(sys.exception(), SMTPServerDisconnected)
        is_copy_refused = record.funcName == "sendmail" and record.levelno == logging.WARNING  # with cc or bcc
        if lacks_response or is_mail_cut or is_copy_refused:
            _report("unconfirmed")
        if record.levelno >= logging.WARNING:
            _report("warning", "the receiver has not responded in time" if lacks_response else record.getMessage())


def main() -> int:
    request: Request = json.load(sys.stdin)
    logging.basicConfig(level=logging.DEBUG, handlers=[_Events()])
    return 0 if run(request) else 1


def run(request: Request) -> bool:
    """Return whether the URL is valid, and all its recipients have the message."""
    # The closings come first, because a repeat of them does no harm.
    if request["closes"] and _closes_incidents(request["url"]):
        for key in request["closes"]:
            closing: Request = {**request, "title": "Resolved", "body": _CLOSING, "is_end": True, "key": key}
            if not _send(closing, is_tracked=False):
                return False
    return _send(request, is_tracked=True)


def _closes_incidents(url: str) -> bool:
    """Return whether the receiver is an on-call service, and the URL leaves its actions and keys to us."""
    settings = url_to_dict(url)  # type: ignore[no-untyped-call]
    if not settings or not _has_incidents(settings["schema"]):
        return False
    return settings.get("action", "map") == "map" and not any(map(settings.get, _INCIDENT_KEYS))


def _has_incidents(scheme: str) -> bool:
    return "map" in N_MGR[scheme].template_args.get("action", {}).get("values", ())


def _send(request: Request, is_tracked: bool) -> bool:
    """Send one message. If it `is_tracked`, report the recipients that have it."""
    settings = url_to_dict(request["url"])  # type: ignore[no-untyped-call]
    if not settings:
        return False
    if settings["schema"] in _MAIL and not settings.get("smtp_host") and _TWO_AT_SIGNS.match(request["url"]):
        _report("warning", "write each @ in USER and PASSWORD as %40")
        return False
    _add_defaults(settings)
    _add_incident(settings, request["key"])
    asset = apprise.AppriseAsset(app_id="pyswarm", app_desc="pyswarm", app_url="", image_url_mask="", image_url_logo="")
    try:
        # If apprise caught the exception, it would log all settings, with the secrets.
        receiver: Any = apprise.Apprise.instantiate(settings, asset, suppress_exceptions=False)
    except AppriseException as error:
        _report("warning", str(error))
        return False
    if receiver is None:
        return False
    if not request["title"]:
        return True
    _report("sending")
    receiver.socket_read_timeout = min(receiver.socket_read_timeout, _LONGEST_READ_TIMEOUT)
    if request["is_end"] and settings["schema"] in _OPSGENIE_APIS and receiver.action == "map":
        return _close_alert(receiver, settings["schema"], request["body"])
    if is_tracked:
        _track_recipients(receiver, request["reached"])
    return _notify(receiver, settings["schema"], request)


def _add_defaults(settings: Settings) -> None:
    settings.setdefault("overflow", "truncate")
    settings.setdefault("rto", _READ_TIMEOUT)
    if settings["schema"] in _MAIL and str(settings.get("port")) == _IMPLICIT_TLS_PORT:
        settings.setdefault("secure_mode", "ssl")


def _add_incident(settings: Settings, key: str) -> None:
    """Let an on-call service open an incident for a problem, and close it at the all-clear. The URL has priority."""
    if key and _has_incidents(settings["schema"]):
        settings.setdefault("action", "map")
        for name in inspect.signature(N_MGR[settings["schema"]]).parameters:
            if name in _INCIDENT_KEYS and not settings.get(name):
                settings[name] = key
    elif settings["schema"] in _OPSGENIE_APIS and settings.get("action", "map") == "map":
        settings["action"] = "new"  # otherwise, apprise reports success for a test without any request


def _close_alert(receiver: Any, scheme: str, note: str) -> bool:
    """Close an alert by its alias. apprise closes only alerts that it remembers, which a new leader would not."""
    urls = getattr(inspect.getmodule(receiver), _OPSGENIE_APIS[scheme])
    url = f"{urls[receiver.region_name]}/{quote(receiver.alias, safe='')}/close"
    is_closed, _ = receiver._fetch(requests.post, url, {"source": "pyswarm", "note": note}, {"identifierType": "alias"})
    return bool(is_closed)


def _track_recipients(receiver: Any, reached: list[str]) -> None:
    """Extend apprise's record of the recipients that have the message, so that it lasts beyond this process."""
    mark_here = receiver.mark_delivered
    is_marked_here = receiver.is_delivered
    may_skip = receiver.overflow_mode != "split"  # a recipient may have only the first part

    def mark_delivered(key: object, per_message: bool = False) -> None:
        mark_here(key, per_message)
        _report("reached", _digest(key))

    def is_delivered(key: object, per_message: bool = False) -> bool:
        return bool(is_marked_here(key, per_message) or (may_skip and _digest(key) in reached))

    receiver.mark_delivered = mark_delivered
    receiver.is_delivered = is_delivered


def _notify(receiver: Any, scheme: str, request: Request) -> bool:
    title = request["title"]
    body = request["body"]
    plain = apprise.NotifyFormat.TEXT  # apprise escapes it for receivers that it knows to take markup
    if scheme in _ALWAYS_MARKDOWN and receiver.resolve_format(plain) == plain:
        title = text_to_markdown(title)  # type: ignore[no-untyped-call]
        body = text_to_markdown(body)  # type: ignore[no-untyped-call]
    kind = apprise.NotifyType.SUCCESS if request["is_end"] else apprise.NotifyType.FAILURE
    receivers = apprise.Apprise(asset=receiver.asset)
    receivers.add(receiver)
    return bool(receivers.notify(body, title, kind, body_format=plain))


def _digest(recipient: object) -> str:
    return hashlib.sha256(ascii(recipient).encode()).hexdigest()


def _report(event: str, text: str = "") -> None:
    print(event, *text.splitlines()[:1], flush=True)


if __name__ == "__main__":
    sys.exit(main())
