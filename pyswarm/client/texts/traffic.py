"""Texts for the items of `/pyswarm/stats/routes`."""

from typing import Literal

from pyswarm.common import api


def error_text(traffic: api.Traffic, kind: Literal["ClientErrors", "ServerErrors"]) -> str:
    """Return the number of `ClientErrors` or `ServerErrors` with their share of the requests, such as `3 (1.5%)`."""
    errors = traffic[kind]
    return f"{errors} ({errors / max(errors, traffic['Requests']):.1%})" if errors else "0"


def latency_text(traffic: api.Traffic) -> str:
    """Return the mean latency; empty without requests. The routers measure whole milliseconds."""
    milliseconds = 1000 * traffic["Latency"]
    if not traffic["Requests"]:
        return ""
    return "<1 ms" if milliseconds < 1 else f"{milliseconds:.0f} ms"
