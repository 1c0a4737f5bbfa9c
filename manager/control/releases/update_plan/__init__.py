"""Decides how a release replaces the tasks of each service. All functions are pure.

`changes.py` finds the tasks that come and go. `methods.py` has the one list of rules that choose between a switch,
batches and stop-first. `room.py` tries the result with the scheduler's dry run, and gives up overlaps that do not fit.
`plan.py` puts these together. The release stores the result, and the orchestrators follow it.
"""
