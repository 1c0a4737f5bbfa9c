"""The backend that runs containers on the local Docker Engine."""
