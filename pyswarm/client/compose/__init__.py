"""Stacks: applications that a compose file describes.

`load` reads the files, and `services`, `networks` and `objects` convert them to the bodies of API calls. `objects`
also reads the files with the data of secrets and configs. keys.toml lists the keys of a compose file.
"""
