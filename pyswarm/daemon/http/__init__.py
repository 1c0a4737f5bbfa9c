"""What all handlers share: the server, requests, responses, errors, raw streams and the audit log."""
