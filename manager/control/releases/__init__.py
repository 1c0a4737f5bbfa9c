"""Releases: deployments that the leader carries out.

A release decides only when each service gets its spec, and when to revert. The orchestrators do the rest.

A `Release` is one deployment or rollback of a stack: all its specs, the earlier specs of the services that it changes,
and their order. The specs are compressed, and are not repeated when its state changes. `submission.py` tries every step
on a copy of the store. Then it stores the networks, secrets, configs and the release, in one entry unless the files are
large. The controller runs before the orchestrators.

Of its progress, only the end of the watch is stored. `Service.release` says which release has set a service's spec,
and the rest follows from the tasks, so a new leader continues. A user's update clears this mark and supersedes the
release in the same transaction, unless it only scales or the judge still needs the release
(`manager/transactions/superseding.py`). A one-shot service that is no job gets a forced update for each run, so that no
earlier task counts as its result. `Service.halted` ends its retries. The clean-ups of images and of old secret versions
keep what `pins` names.

Under the policy `safe`, a release has a `watch`, and takes nothing away before it has passed it. Services keep their
old tasks (`manager/trials/switch.py`), removals come last (`removals.py`), and a renamed service gets its routes and
ports when it is ready (`renames.py`). `exposure.py` says which routes reach unproved tasks, and which clients
must wait for other servers. `watch.py` judges those routes, and ends the watch.

`update_plan/` decides how each service is updated, and `switches.py` begins, makes, ends and undoes the switches.
`pools.py` moves connection pools to the new tasks during the watch.
`manager/server/measuring.py` asks the nodes for the memory that the plan counts.
`sparing.py` decides which services keep their new version in a revert.

A restart raises `force_update` in the present specs, and its revert lowers it again (`restarts.py`). Other releases
keep that counter, and look past restarts for the stack's earlier state.
`stopping.py` stops and starts services, for users and for deployments.

`Release.backups` records which backups a release has requested before its migration, and then their snapshots
(`backups.py`). No service gets its spec until all are complete.

A stack's ttl is stored in its newest release, which is kept until the stack's volumes are gone (`expiry.py`).
"""
