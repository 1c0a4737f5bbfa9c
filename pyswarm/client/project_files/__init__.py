"""Copies the files and folders that a stack mounts from its project to the cluster.

It replaces a stack's bind mounts before the specs are sent; `layout.py` decides between copy and volume. The archives
are stored images. `worker/project_files` unpacks a copy before the container is created, and fills a volume just before
the first container starts, by one rename.

For a volume with data, `edits.py` compares three versions of each file: the project's, the one that the volume was
given, and its present one. Edits become a new archive in the specs, and the node merges it when a task starts. So a
revert or rollback only needs a task with the earlier archive: one that starts, or one that outlives the new tasks.
"""
