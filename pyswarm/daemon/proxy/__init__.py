"""A proxy to the local Docker Engine for calls on containers, images, volumes and other objects of the engine."""
