"""Tools that work without a cluster: checks of a machine, test hosts, and files for monitoring."""
