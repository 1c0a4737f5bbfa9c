"""The switch: all clients move to the new tasks at once, and the old tasks stand by until the watch is over.

`steps.py` runs the switch of one service, and only reports a failure. `decisions.py` is the release's side: it begins
the switches, moves the clients, and undoes those that fail. `pools.py` moves connection pools during the watch.
The state is in `Service.trial`, as for a canary (`manager/transactions/trials.py`).
"""
