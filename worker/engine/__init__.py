"""The client of the Docker Engine: `client` sends HTTP requests, and `calls` has the calls that the worker makes.

Only the backend `worker/executor/docker` uses `calls`, with a pool of connections and the engine's newest API version,
which it reads again whenever the stream of events reconnects. `worker/engine_calls/local_engine.py` uses `client` for
forwarded calls and the API's own lookups: with one connection for each call, and the caller's version or the nearest
that the engine supports.
"""
