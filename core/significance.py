"""Tells whether chance can explain a number of failures."""

from math import log

_LEAST_SHARE = 0.01
"""Even what has never failed does so now and then."""


def significance(failed: int, total: int, usual_share: float) -> float:
    """Return x, such that chance gives so many failures with a probability of at most exp(-x): Chernoff's bound."""
    usual_share = max(usual_share, _LEAST_SHARE)
    if failed <= usual_share * total or usual_share >= 1:
        return 0.0
    result = failed * log(failed / total / usual_share)
    if others := total - failed:
        result += others * log(others / total / (1 - usual_share))
    return result
