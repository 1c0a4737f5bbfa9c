"""Docker's and OCI's formats: image names, manifests, archives and log frames."""
