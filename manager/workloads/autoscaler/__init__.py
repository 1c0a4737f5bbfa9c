"""Changes the number of replicas of services with the label `pyswarm.autoscale`, so that it follows their load.

`sampler` fills `readings` from the nodes' reports, `controller` reads them every 15 s, and `decision` has the formula.
"""
