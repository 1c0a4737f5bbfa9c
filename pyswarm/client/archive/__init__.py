"""The archive that a node installs: Python, the locked libraries and pyswarm, as one .tar.gz for each architecture.

The client builds it on Linux or macOS, and runs no program of the target for that. `install.sh` unpacks it on the host.
"""
