"""Judges what a change would do to data, before it is made. All modules are pure.

A client describes its change as a `Proposal`, and sends it to any manager. `judge.hazards_of` applies each rule to it,
and returns `Hazard`s: the change would delete, hide, split or share data, or stop the only task that serves it.
Commands, `plan` and the dashboard only show them. Nothing is stored.

A hazard is a warning, unless damage is nearly certain. Then it has a `refusal`, which names the overriding flag, and
the command ends. Docker's clients do not ask, and get some of the warnings in the response to their change.

For a new hazard, write a rule, add it to `judge.py`, and list its code in `core.settings.hazards` and in the manual.
"""
