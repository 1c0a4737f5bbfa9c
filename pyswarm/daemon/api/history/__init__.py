"""The history of a service, from the changes that a manager keeps."""
