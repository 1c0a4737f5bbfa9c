"""The native executor's volumes: folders with the same layout as the Docker Engine's, for `worker.volumes.disk`."""
