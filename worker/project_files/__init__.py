"""Provides the mounts of files and folders that a deployment has copied from a project."""
