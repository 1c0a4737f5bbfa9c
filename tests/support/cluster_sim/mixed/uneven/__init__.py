"""The mixed simulation with nodes that differ, as real servers do.

Each node is a `machine` with its own clock, architecture and address. One or three of them are managers, and the
`world` has a leader only while most of these can reach each other. The product's own code keeps the
`leader_clock`. On each node, it renews the `certificates`, plans the `networks`, judges the `probes`, and deletes the
expired `volumes`.

`faults` adds wrong clocks, broken links, other IP versions and lost managers. `chores` are the services that depend on
time or on a registry's login. `isolation_rules`, `recovery_rules` and `schedule_rules` check the results.
"""
