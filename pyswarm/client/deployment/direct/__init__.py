"""Deployments that the client carries out itself, with one call for each service.

They serve clusters below feature level 6, which cannot store releases, and stacks that are too large for a release.
"""
