"""Finds the signs that a deployment has the wrong settings, such as those of a laptop instead of production's."""

from collections.abc import Iterator

from core.words import shortened
from pyswarm.client.texts.releases import input_texts
from pyswarm.common import api


def other_inputs(release: api.Release, inputs: api.ReleaseInputs) -> Iterator[str]:
    """Yield a warning for each kind of input that differs from the release's."""
    before, after = input_texts(release["Inputs"]), input_texts(inputs)
    for kind in before:
        if before[kind] != after[kind]:
            difference = f"{after[kind]} instead of {before[kind]}"
            yield f"this deployment has other {kind} than release {release['Number']}: {difference}"


def emptied_variables(current: api.ServiceSpec | None, desired: api.ServiceSpec) -> Iterator[str]:
    """Yield a warning for variables that become empty."""
    name = desired["Name"]
    before = _variables(current) if current else {}
    if emptied := sorted(key for key, value in _variables(desired).items() if before.get(key) and not value):
        yield f"this deployment empties {shortened(', '.join(emptied), 200)} in {name}"


def _variables(spec: api.ServiceSpec) -> dict[str, str]:
    parts = (text.partition("=") for text in spec["TaskTemplate"]["ContainerSpec"].get("Env") or ())
    return {name: value for name, _, value in parts}
