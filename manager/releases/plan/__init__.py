"""The plan: which services a release changes, in which order, and how it replaces their tasks. It changes nothing.

`release.py` compares a request with the stack, and asks `order.py` and `removals.py` what must wait.

`defaults.py` writes the order into specs whose files leave it open. `changes.py` finds the tasks that come and go.
`methods.py` chooses between a switch, batches and stop-first. The one list of reasons to stop first is in
`manager.rules.update_order`, because reverts and moves need it too. `room.py` tries the result with the scheduler's
dry run, and gives up overlaps that do not fit; `manager/server/measuring.py` asks the nodes for the memory that it
counts. `services.py` puts these together. The release stores the result, and the orchestrators follow it.
`outages.py` words its announcements. `smoke_tests.py` chooses the tests, and the services that wait for them.
"""
