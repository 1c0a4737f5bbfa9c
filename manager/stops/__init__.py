"""The gate through which managers stop tasks.

A controller says which task it wants to stop, and why. The table in `gate.py` gives each reason its guards
(`guards.py`). If one objects, the task stays, and the controller asks again later (`postponed.py`). Otherwise the gate
stops the task, and stores the reason in it. The decision is a pure function, so findings and the warnings of commands
ask the same question.
"""
