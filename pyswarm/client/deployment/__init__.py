"""Changes stacks and services through the daemon's API, and waits for the result.

`desired` checks a loaded stack against the cluster. `plan`, `deploy`, `rollback` and `removal` are the operations. They
print nothing: they send their messages and their progress to a `Reporter`.

`stack deploy` builds, sends one release (`releases.py`) and shows the leader's progress (`release_waiting.py`).
"""
