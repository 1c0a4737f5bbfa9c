"""Reuses the seccomp filters that crun has compiled, because compiling takes a third of the CPU time of a start.

crun 1.8 leaves the filter in its state folder, and accepts one in an annotation. The configuration keeps the filter's
rules, so a runtime that does neither compiles them itself.
"""

import json
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

_ANNOTATION = "run.oci.seccomp_bpf_data"
_MOST_FILTERS = 16


class CompiledFilters:
    def __init__(self) -> None:
        self._by_rules: dict[str, str] = {}

    def added_to(self, config: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the OCI configuration with the compiled form of its filter, if that is known."""
        if compiled := self._by_rules.get(_rules(config)):
            return {**config, "annotations": {**config.get("annotations", {}), _ANNOTATION: compiled}}
        return config

    def keep(self, config: Mapping[str, Any], state: Path) -> None:
        """Keep the filter in the runtime's folder `state` of a container that it has created from `config`."""
        if _ANNOTATION in config.get("annotations", ()) or "seccomp" not in config["linux"]:
            return
        if len(self._by_rules) >= _MOST_FILTERS:
            self._by_rules.clear()
        with suppress(FileNotFoundError):
            self._by_rules[_rules(config)] = b64encode((state / "seccomp.bpf").read_bytes()).decode()


def _rules(config: Mapping[str, Any]) -> str:
    return json.dumps(config["linux"].get("seccomp"))
