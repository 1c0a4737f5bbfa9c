"""Builds an image with the `docker` command. The client and the daemon run the same code, each with its own engine."""
