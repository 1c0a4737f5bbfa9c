"""The code that all packages share: model, codec, ids, units, errors, clocks, backoff, templates and logging."""
