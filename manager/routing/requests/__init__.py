"""Judges the requests of routes, for releases, canaries and findings: what worked before must still work.

Routers send a sample of single requests (`worker/router/sampling.py`). The leader keeps the latest ones of each route
in memory (`request_log.py`), and sums up older ones as the route's `baseline.py`. `verdict.py` compares the two.
`manager/releases/watch` asks for verdicts during a release, and `outages.py` at any time.

`benchmarks/verdicts.py` scores the rules on generated traffic. Run it after each change of a threshold.
"""
