"""Builds the OCI configuration of a task's container, which confines it as Docker does.

`build` reads the host and the container's root, and passes the `facts` to the pure function in `config`. That one joins
the parts from `process`, `security`, `seccomp`, `mounts`, `devices` and `limits`.
"""
