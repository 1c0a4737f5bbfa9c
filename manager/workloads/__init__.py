"""Jobs, cron jobs, one-off jobs, sidecars and autoscaling.

Their settings are labels of services (`core/settings`). `cron.py` stores the next time and starts the run in one entry,
so no time starts twice. `autoscaler` keeps its samples in memory, and stores only a new count. These writes do not make
a user's update fail as out of sequence.

A sidecar's task names its main task in `Task.main`, and the scheduler places both together. On the node,
`worker/tasks/groups.py` orders the steps of a group without a manager, and `worker/executor/sharing.py` decides what
the containers share.

`stack run` is one raw stream to a manager (`pyswarm/daemon/api/handlers/runs.py`). The manager creates a job from the
spec (`one_offs.py`), and attaches to its container, which the agent starts only then. It removes the job when the
stream ends, and meanwhile renews a lease by updates that change nothing.
"""
