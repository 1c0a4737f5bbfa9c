"""The watch: the time in which a new version serves, and failing requests revert it.

`watches.py` follows all routes of a release, and ends its watch. `route_watch.py` applies the rules of
`manager/routing/requests` to one route, without the failures that `excuses.py` blames on a silent node. `evidence.py`
names the paths that have become worse, and `recoveries.py` records that they work again.
"""
