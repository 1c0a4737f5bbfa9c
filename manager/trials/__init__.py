"""Trials: updates in which the old tasks stay until the new ones have proved themselves.

A task on trial shares its slot with an old task, whose spec stays in `previous_spec`. `Service.trial` has the progress,
so a new leader continues. There are two kinds:

- A switch (`switch.py`) belongs to a release. It moves all clients at once, and reports a failure to its release.
- A canary update (`canary.py`) moves shares of the routes' requests in steps, and judges the routers' counts. Stored
  counts keep the service's version, so that users' updates do not fail.
"""
