"""Judges the requests of routes, for releases, canaries and findings: what worked before must still work.

Routers send a sample of single requests (`worker/router/sampling.py`). The leader keeps the latest ones of each route
in memory (`request_log.py`), and sums up older ones as the route's `baseline.py`. `judge.py` compares the two, and
`evidence.py` names the paths that have become worse. `route_watch.py` applies them over the time of a release.

`benchmarks/verdicts` scores the rules on generated traffic. Run it after each change of a threshold.
"""
