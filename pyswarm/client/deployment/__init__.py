"""Changes stacks and services through the daemon's API, and waits for the result.

`desired` checks a loaded stack against the cluster. `plan`, `deploy`, `rollback` and `removal` are the operations. They
print nothing: they send their messages and their progress to a `Reporter`.

`stack deploy` builds, sends one release (`releases.py`) and shows the leader's progress (`release_waiting.py`).
`direct/` changes the services itself, for clusters below feature level 6 and for stacks that are too large for a
release.
"""
