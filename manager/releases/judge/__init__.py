"""The judge: how far a release has come with each service, and whether one has failed. It changes nothing.

`release.py` says what a service waits for before its turn, and in a revert. `service.py` judges one that has its spec,
by its tasks. `exposure.py` says which routes reach unproved tasks, and which clients must wait for other servers.
The requests of those routes are judged in `manager/releases/watch`.
"""
