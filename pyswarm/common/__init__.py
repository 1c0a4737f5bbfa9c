"""The few things that both sides of the daemon's socket need. This package imports nothing else of `pyswarm`."""
