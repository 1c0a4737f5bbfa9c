"""Builds images, and stores them in the cluster."""
