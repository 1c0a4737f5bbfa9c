"""The number of the state's format. Nodes work together only if their versions have the same number.

Raise it, once for each version, at the first change of what nodes store or send (see docs/internals/formats.md).
"""

FORMAT = 10
FIRST_FORMAT = 1
"""That of version 0.1.0, which neither stores nor states a number."""
