"""The client of the Docker Engine: `client` sends HTTP requests, and `calls` has the calls that the worker makes."""
