"""Simulates whole clusters in simulated time, with the product's own store and controllers.

`world` simulates the clock, the network and the nodes. `agent` simulates the agent and the engine of one node. `users`
and `failures` are random actions. `log_rules` and `state_rules` check the results. `run` runs one seed.

`volume_run` is a second simulation, whose services have volumes or are ordered. It adds `disk`, `order_rules` and the
other modules `volume_*`.
"""
