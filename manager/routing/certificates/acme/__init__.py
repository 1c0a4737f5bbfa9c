"""Orders certificates from an ACME authority, such as Let's Encrypt.

`authority` and `lookups` import large libraries, so the other modules import them only after `load_libraries`.
"""
