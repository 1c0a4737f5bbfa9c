"""Printing of tables, JSON, Go templates and progress."""
