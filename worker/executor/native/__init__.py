"""Runs tasks without a Docker Engine: an OCI runtime under conmon, on overlayfs and cgroups.

A native container is a folder and a conmon process, which keeps its output and exit code (`lifecycle.py`). The daemon
records `running` before the runtime releases the task's program, so a new daemon repeats an interrupted start, but
never runs a program twice. These files are not synced; instead, each container from an earlier boot counts as ended.

`confinement/` builds a task's OCI configuration as a pure function, with the values and profiles of Docker 26.1.
`core/settings/engine_needs.py` lists what it cannot do; a test fails for a field of a spec that is neither applied nor
listed. `cp` is Docker's archive call; the client and the child process in `archiver.py` share
`core/docker/tar_trees.py`.
"""
