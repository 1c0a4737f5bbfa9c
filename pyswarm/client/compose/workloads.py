"""Converts the keys `x-cron`, `x-autoscale` and `x-sidecar-of` of a service to labels."""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from typing import Any

from core.errors import InvalidArgument
from core.settings.label_families import InvalidLabel
from pyswarm.client.compose.document import Place, Table, text_of
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.workloads import AUTOSCALE, CRON, FAMILIES, SIDECAR, Family, with_advice

_EXAMPLES = {
    CRON.key: '{schedule: "30 2 * * *", timezone: Europe/Berlin}',
    AUTOSCALE.key: "{replicas: 2-10, cpu: 0.5}",
    SIDECAR.key: "{service: web, shares: [network, volumes]}",
}
_NEXT_SETTING = re.compile(r"\s+(?=[\w-]+=)")


def long_form(family: Family, value: Any, place: Place) -> Table:
    """Convert a short form such as `2-10 cpu=70%` to a mapping. Raises InvalidArgument."""
    if isinstance(value, Table):
        return value
    if isinstance(value, list | bool):
        raise InvalidArgument(_advice(family))
    first, *others = _NEXT_SETTING.split(text_of(value).strip())
    table = Table(place, **{family.first: first})
    for key, _, text in (setting.partition("=") for setting in others):
        if key in table:
            raise InvalidArgument(f"{key} is given twice: remove one")
        table.put(key, text)
    return table


def family_labels(service: Section, family: Family) -> dict[str, str]:
    """Return the service's labels of one family, from `deploy.labels` and the family's key. Raises StackError."""
    written, settings = service.section("deploy").section("labels"), service.section(family.key)
    own = {key: _text(settings, key, family) for key in settings.table if not key.startswith("x-")}
    labels = family.labels_in(service.section("deploy").mapping("labels"))
    labels |= {family.labels[key]: text for key, text in own.items()}
    if service.table.get(family.key) is not None and family.labels[family.first] not in labels:
        service.fail(family.key, f"the key {family.first} is missing: {_advice(family)}")
    try:
        family.read(labels)
    except InvalidLabel as error:
        for key in own:
            if family.labels[key] == error.label:
                settings.fail(key, with_advice(error, _advice(family)))
        written.fail(error.label, error.problem)
    return labels


def mistaken_workload_keys(service: Section, meant: str) -> Iterator[tuple[Section, str, str]]:
    """Yield each key or label that probably stands for the key `meant`: its section, its name and the reason."""
    (family,) = (item for item in FAMILIES if item.key == meant)
    deploy = service.section("deploy")
    if meant in deploy:
        yield deploy, meant, "it belongs to the service, outside `deploy`"
    for key in service.table:
        if key != meant and key.startswith("x-") and get_close_matches(key.lower(), [meant], cutoff=0.75):
            yield service, key, f"the key is called {meant}"
    for label in family.labels_in(service.mapping("labels")):
        yield service.section("labels"), label, "it belongs under `deploy.labels`"


def endless_retries(service: Section) -> Iterator[str]:
    """Yield a warning if the key `restart` lets a cron job's failing run block all later runs."""
    if service.text("restart") not in ("always", "unless-stopped", "on-failure"):
        return
    labels = family_labels(service, CRON)
    is_limited = CRON.labels["timeout"] in labels or labels.get(CRON.labels["overlap"]) == "replace"
    if labels and not is_limited and "restart_policy" not in service.section("deploy"):
        yield (
            f"{service.table.place_of('restart')}: {service.path}.restart: a failing run is retried without end, and "
            "later runs are skipped: remove this key, write on-failure:3, or give the schedule a timeout\n"
        )


def _text(settings: Section, key: str, family: Family) -> str:
    if key not in family.labels:
        similar = get_close_matches(key.lower(), family.labels, 1)
        advice = f"did you mean {similar[0]}?" if similar else f"valid keys: {', '.join(family.labels)}"
        settings.fail(key, f"unknown key; {advice}")
    value = settings.table[key]
    if key == "paused" and value is not None:
        return text_of(settings.flag(key))
    if key == "shares" and isinstance(value, list):
        return ",".join(map(text_of, value))
    if isinstance(value, dict | list):
        settings.fail(key, f"must be a single value: {_advice(family)}")
    return text_of(value)


def _advice(family: Family) -> str:
    return f"write it like {family.key}: {_EXAMPLES[family.key]}"
