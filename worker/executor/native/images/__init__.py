"""The native executor's images. Podman pulls and unpacks them into a store that only pyswarm uses."""
