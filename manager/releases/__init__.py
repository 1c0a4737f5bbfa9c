"""Releases: deployments that the leader carries out. All modules are pure.

A release decides only when each service gets its spec, and when to revert. The orchestrators do the rest.

`submission.py` stores a release, with the choices of `plan/`. `controller.py` then repeats two things: `judge/` finds
each service's `Standing`, and `steps.py` acts on it. `switch/` and `canary.py` run old and new tasks side by side, and
`watch/` judges the routes' requests meanwhile. `trial_supervisor.py` is the controller of both methods. It also runs
the canary of a plain `service update`.

A `Release` is one deployment or rollback of a stack: all its specs, the earlier specs of the services that it changes,
and their order. The specs are compressed, and are not repeated when its state changes. `submission.py` tries every step
on a copy of the store. Then it stores the networks, secrets, configs and the release, in one transaction. That may fill
several log entries (`manager/state/store/entry_parts.py`). The controller runs before the orchestrators.

Of its progress, only the tests' results and the end of the watch are stored. `Service.release` says which release has
set a service's spec, and the rest follows from the tasks. A user's update clears this mark and supersedes the
release in the same transaction, unless it only scales or the judge still needs the release
(`manager/transactions/superseding.py`). A one-shot service that is no job gets a forced update for each run, so that no
earlier task counts as its result. `Service.halted` ends its retries. The clean-ups of images and of old secret versions
keep what `pins` names.

Under the policy `safe`, a release has a `watch`, and takes nothing away before it has passed it. Services keep their
old tasks, removals come last (`plan/removals.py`), and a renamed service gets its routes and ports when it is ready
(`renames.py`). `sparing.py` decides which services keep their new version in a revert.

`smoke_tests.py` judges a release's smoke tests, and keeps the clients from the new tasks until these have passed.

A restart raises `force_update` in the present specs, and its revert lowers it again (`restarts.py`). Other releases
keep that counter, and look past restarts for the stack's earlier state.
`stopping.py` stops and starts services, for users and for deployments.

`Release.backups` records which backups a release has requested before its migration, and then their snapshots
(`backups.py`). No service gets its spec until all are complete.

A stack's ttl is stored in its newest release, which is kept until the stack's volumes are gone (`expiry.py`).
"""
