"""The handlers of the API, one file per kind of object. `routes.py` lists their paths."""
