"""Runs tasks without a Docker Engine: an OCI runtime under conmon, on overlayfs and cgroups."""
