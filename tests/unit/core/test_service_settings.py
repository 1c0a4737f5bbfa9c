from copy import deepcopy
from dataclasses import replace

from core.codec import dump
from core.errors import InvalidArgument
from core.model import ServiceMode, ServiceSpec, TaskSpec
from core.settings import cron
from core.settings.service import settings_of

LABELS = {
    "pyswarm.autoscale": "2-10",
    "pyswarm.autoscale.cpu": "1",
    "pyswarm.canary.steps": "10",
    "pyswarm.cron": "@daily",
    "pyswarm.ready": "80",
    "pyswarm.route.1.host": "shop.test",
    "pyswarm.route.1.port": "80",
    "pyswarm.sidecar-of": "web",
}


def test_labels_of_a_spec_are_parsed_once():
    spec = ServiceSpec(labels=LABELS)
    for family in ("autoscale", "canary", "cron", "ready", "routes", "sidecar"):
        first = getattr(settings_of(spec), family)
        assert first, family
        assert getattr(settings_of(spec), family) is first, family


def test_cache_changes_neither_equality_nor_encoding():
    used, unused = (ServiceSpec(labels=LABELS, task=TaskSpec(service_labels=LABELS)) for _ in range(2))
    assert settings_of(used).routes == settings_of(used.task).routes != ()
    assert (used, repr(used), dump(used), deepcopy(used)) == (unused, repr(unused), dump(unused), unused)


def test_changed_copy_of_a_spec_has_its_own_settings():
    spec = ServiceSpec(labels=LABELS)
    assert settings_of(spec).autoscale
    assert settings_of(replace(spec, labels={})).autoscale is None
    assert settings_of(replace(spec, mode=ServiceMode.GLOBAL)).autoscale is None


def test_wrong_label_affects_only_its_own_family():
    settings = settings_of(ServiceSpec(labels=LABELS | {"pyswarm.canary.steps": "many"}))
    assert settings.canary is None
    assert settings.sidecar


def test_cron_job_gets_its_schedule_once_its_time_zone_is_installed(monkeypatch):
    def unknown(name):
        raise InvalidArgument(f"unknown time zone {name}")

    spec = ServiceSpec(labels=LABELS | {"pyswarm.cron.timezone": "Europe/Berlin"})
    with monkeypatch.context() as patch:
        patch.setattr(cron, "parse_zone", unknown)
        assert settings_of(spec).cron is None
    assert settings_of(spec).cron.timezone == "Europe/Berlin"


def test_stored_duration_with_thousands_of_digits_is_ignored():
    spec = ServiceSpec(labels={"pyswarm.ready.start-period": "9" * 5000 + "s"})
    assert settings_of(spec).ready.start_period == 0
