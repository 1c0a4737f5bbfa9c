"""Feature levels. A manager's level determines which fields, kinds of objects and enumeration values it can store.

Add a level, at most one per version, if this version stores a field, kind of object or enumeration value that the last
released version does not have. Mark the addition with the options of proto/level.proto.
"""

FIRST = 1
"""The level of version 0.1.0, whose nodes report no level."""
LEVEL_UDP = 2
"""Adds published UDP ports and the PROXY protocol. Version 0.2.0, with level 4, is the first that includes it."""
LEVEL_NETWORKS = 3
"""Adds networks and published SCTP ports, also before version 0.2.0."""
LEVEL_0_3 = 5
"""Version 0.3.0 adds routes, volumes, project paths, stored images, ports on host addresses, encrypted networks,
canary updates, cron jobs, autoscaling and sidecars."""
LEVEL_0_4 = 6
"""Version 0.4.0 adds releases, readiness, one-off jobs, teams, the gateway, the audit trail, notifications, `status`,
`recover`, checks of backups, log limits, and the routes' `https`, `idempotent`, `password` and access log."""
LEVEL_0_5 = 7
"""Version 0.5.0 adds safeguards for volumes and their backups, the detection of cloned nodes, releases that keep
the old version during their watch, the routes' `check`, and tasks that wait for their node or their replacement."""
LEVEL_0_6 = 8
"""Version 0.6.0 adds the plans of releases, the reasons of stops, the stacks' variables, and tasks that are prepared
before the stop of the task that they replace."""
LEVEL_0_7 = 9
"""Version 0.7.0 adds what the managers know of nodes' clocks, devices, mounts and NATs, the encryption of
existing networks, and codes for states that had only a text."""
LEVEL = 10
"""The level of this version."""
LEVEL_HEADER = "Pyswarm-Feature-Level"
"""The header with the level in the daemon's response to a ping. An older daemon ignores newer fields of requests."""
COMPLETE_SPEC_HEADER = "Pyswarm-Complete-Spec"
"""An update of a service with this header removes the fields that only pyswarm has, if the spec lacks them."""
REQUEST_KEY_HEADER = "Idempotency-Key"
"""Requests that create a service with the same value of this header and the same body create only one service."""
WITH_STACK_HEADER = "Pyswarm-With-Stack"
"""A change of a service with this header is part of a deployment, whose routes the client has checked as a whole."""
