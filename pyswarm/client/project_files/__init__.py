"""Copies the files and folders that a stack mounts from its project to the cluster.

It replaces a stack's bind mounts before the specs are sent; `layout.py` decides between copy and volume. The archives
are stored images, so managers need no code of their own for them. `worker/project_files` unpacks a copy before the
container is created, and fills a volume just before the first container starts, by one rename.
"""
