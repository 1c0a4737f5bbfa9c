"""Warnings about the same key of several services are shown once."""

from pyswarm.client.compose.document import KeyWarning, Place
from pyswarm.client.compose.repeats import once_each


def test_same_warning_about_the_same_key_is_joined_with_its_other_places() -> None:
    warnings = [
        KeyWarning(Place("a.yml", 3), "services.web.ports[0]", "ignored\n    advice\n"),
        KeyWarning(Place("a.yml", 9), "services.db.ports[2]", "ignored\n    advice\n"),
        KeyWarning(Place("b.yml", 4), "services.cache.ports[0]", "ignored\n    advice\n"),
    ]
    assert list(once_each(warnings)) == [
        "a.yml:3: services.web.ports[0]: ignored (also in line 9, b.yml:4)\n    advice"
    ]


def test_other_keys_and_plain_texts_stay_apart() -> None:
    ports = KeyWarning(Place("a.yml", 3), "services.web.ports", "ignored")
    links = KeyWarning(Place("a.yml", 4), "services.web.links", "ignored")
    assert list(once_each([ports, links, "plain", ports, "plain"])) == [ports, links, "plain"]
