"""Builds images, and stores them in the cluster.

The client builds, or sends a context's changed pieces to a manager (`pyswarm/daemon/api/node_builds.py`). Both run the
`docker` command through `pyswarm/common/builds`, and receive the new layers at its `push_endpoint.py`.
"""
