"""The command of `pyswarm exec` without arguments, and of the dashboard's terminal."""

SHELL = ("sh", "-c", "if command -v bash >/dev/null; then exec bash; fi; exec sh")
