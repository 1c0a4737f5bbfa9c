"""Paths on the nodes that services mount: which node has the data of a written folder, and why tasks wait.

A `HostPath` object exists for each path that a labelled service mounts (`core/settings/paths.py`). All nodes get these
paths in their orders about volumes, and add what they find to their reports. `homes.py` decides from the reports which
node has the data or creates the folder. `manager/rules/paths.py` then tells the scheduler and the orchestrators
whether a node may run a task.
"""
