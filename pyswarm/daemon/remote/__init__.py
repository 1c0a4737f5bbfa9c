"""Forwards Docker's calls about containers to other nodes. `worker.engine_calls` is the node's side."""
