"""Feature levels. A manager's level determines which fields, kinds of objects and enumeration values it can store.

Version 0.1.0 has level 1, 0.2.0 has level 4, and 0.3.0 has level 5. Raise LEVEL, at most once per release, if this
version stores a field, kind of object or enumeration value that the last release does not have. Mark the addition with
the options of proto/level.proto.
"""

FIRST = 1
"""The level of managers that report no level."""
LEVEL = 6
"""The level of this version."""
LEVEL_HEADER = "Pyswarm-Feature-Level"
"""The header with the level in the daemon's response to a ping. An older daemon ignores newer fields of requests."""
COMPLETE_SPEC_HEADER = "Pyswarm-Complete-Spec"
"""An update of a service with this header removes the fields that only pyswarm has, if the spec lacks them."""
WITH_STACK_HEADER = "Pyswarm-With-Stack"
"""A change of a service with this header is part of a deployment, whose routes the client has checked as a whole."""
