"""Turns Linux hosts into nodes through SSH, for `pyswarm init --ssh` and `pyswarm node add`."""
