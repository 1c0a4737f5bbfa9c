"""Converts the keys `x-canary`, `x-cron`, `x-autoscale`, `x-sidecar-of` and `x-smoke-test` of a service to labels."""

import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from typing import Any

from core.errors import InvalidArgument
from core.settings.cron import OVERLAP, TIMEOUT
from core.settings.label_families import AnyFamily, InvalidLabel
from pyswarm.client.compose.document import Place, Table, text_of
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.families import CANARY, CRON, SMOKE_TEST

OUTSIDE_DEPLOY = "it belongs to the service, outside `deploy`"
_NEXT_SETTING = re.compile(r"\s+(?=[\w-]+=)")


def long_form(family: AnyFamily, value: Any, place: Place) -> Table:
    """Convert a short form such as `2-10 cpu=70%` to a mapping. Raises InvalidArgument."""
    if isinstance(value, Table):
        return value
    if isinstance(value, list | bool):
        raise InvalidArgument(_advice(family))
    first, *others = _NEXT_SETTING.split(text_of(value).strip())
    table = Table(place, **{family.first_key: first})
    for key, _, text in (setting.partition("=") for setting in others):
        if key in table:
            raise InvalidArgument(f"{key} is given twice: remove one")
        table.put(key, text)
    return table


def long_form_of_test(value: Any, place: Place) -> Table:
    """Convert `true` or `false` to a mapping. A mapping means `true`. Raises InvalidArgument."""
    table = long_form(SMOKE_TEST, text_of(value) if isinstance(value, bool) else value, place)
    if SMOKE_TEST.first_key not in table:
        table.put(SMOKE_TEST.first_key, True, place)
    return table


def is_smoke_test(service: Section) -> bool:
    settings = SMOKE_TEST.valid(family_labels(service, SMOKE_TEST))
    return settings is not None and settings.enabled


def family_labels(service: Section, family: AnyFamily) -> dict[str, str]:
    """Return the service's labels of one family, from `deploy.labels` and the family's key. Raises StackError."""
    if family is CANARY:
        return _canary_labels(service)
    written, settings = service.section("deploy").section("labels"), service.section(family.key)
    own = {key: _text(settings, key, family) for key in settings.table if not key.startswith("x-")}
    labels = family.labels_in(service.section("deploy").mapping("labels"))
    labels |= {family.settings[key].label: text for key, text in own.items()}
    if service.table.get(family.key) is not None and family.first_label not in labels:
        service.fail(family.key, f"the key {family.first_key} is missing: {_advice(family)}")
    try:
        family.read(labels)
    except InvalidLabel as error:
        for key in own:
            if family.settings[key].label == error.label:
                settings.fail(key, error.with_advice(_advice(family)))
        written.fail(error.label, error.problem)
    return labels


def mistaken_keys(service: Section, family: AnyFamily) -> Iterator[tuple[Section, str, str]]:
    """Yield each key or label that probably stands for the family's key: its section, its name and the reason.

    The schema accepts any key that begins with `x-`.
    """
    deploy, meant = service.section("deploy"), family.key
    for section in (deploy, deploy.section("update_config")) if family is CANARY else (deploy,):
        if meant in section:
            yield section, meant, OUTSIDE_DEPLOY
    if family is CANARY:
        return
    for key in service.table:
        if key != meant and key.startswith("x-") and get_close_matches(key.lower(), [meant], cutoff=0.75):
            yield service, key, f"the key is called {meant}"
    for label in family.labels_in(service.mapping("labels")):
        yield service.section("labels"), label, "it belongs under `deploy.labels`"


def lost_settings(family: AnyFamily, current: Mapping[str, str], desired: Mapping[str, str]) -> str:
    """Return what a service loses of the family if the labels `desired` replace `current`; else an empty string."""
    if family is CANARY:
        return "the canary settings" if family.valid(current) and not family.valid(desired) else ""
    return f"the label {family.first_label}" if family.labels_in(current) and not family.labels_in(desired) else ""


def endless_retries(service: Section) -> Iterator[str]:
    """Yield a warning if the key `restart` lets a cron job's failing run block all later runs."""
    if service.text("restart") not in ("always", "unless-stopped", "on-failure"):
        return
    labels = family_labels(service, CRON)
    is_limited = TIMEOUT in labels or labels.get(OVERLAP) == "replace"
    if labels and not is_limited and "restart_policy" not in service.section("deploy"):
        yield service.warning(
            "restart",
            "a failing run is retried without end, and later runs are skipped: remove this key, write on-failure:3, "
            "or give the schedule a timeout\n",
        )


def _canary_labels(service: Section) -> dict[str, str]:
    """Without the key, `deploy.labels` stay unchecked."""
    labels, settings = CANARY.labels_in(service.section("deploy").mapping("labels")), service.section(CANARY.key)
    if service.table.get(CANARY.key) is None:
        return labels
    if not settings.table:
        service.fail(CANARY.key, f"write it like {CANARY.key_example}")
    for key, value in settings.table.items():
        if not key.startswith("x-"):
            text = ",".join(map(text_of, value)) if key == "steps" and isinstance(value, list) else text_of(value)
            try:
                labels[CANARY.prefix + key] = CANARY.checked_text(CANARY.prefix + key, text)
            except InvalidArgument as error:
                settings.fail(key, error.message)
    try:
        CANARY.read(labels)
    except InvalidArgument as error:
        service.fail(CANARY.key, error.message)
    return labels


def _text(settings: Section, key: str, family: AnyFamily) -> str:
    if key not in family.settings:
        similar = get_close_matches(key.lower(), family.settings, 1)
        advice = f"did you mean {similar[0]}?" if similar else f"valid keys: {', '.join(family.settings)}"
        settings.fail(key, f"unknown key; {advice}")
    value, row = settings.table[key], family.settings[key]
    if not row.form and value is not None:
        return text_of(settings.flag(key))
    if row.is_list and isinstance(value, list):
        return ",".join(map(text_of, value))
    if isinstance(value, dict | list):
        settings.fail(key, f"must be a single value: {_advice(family)}")
    return text_of(value)


def _advice(family: AnyFamily) -> str:
    return f"write it like {family.key}: {family.key_example}"
