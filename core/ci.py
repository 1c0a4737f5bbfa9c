"""Recognizes a CI job."""

from collections.abc import Mapping

_VARIABLES = ("CI", "TF_BUILD")


def is_in_ci(environment: Mapping[str, str]) -> bool:
    return any(environment.get(name, "").lower() not in ("", "0", "false") for name in _VARIABLES)
