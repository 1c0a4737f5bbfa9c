"""The changes that users ask for, as functions on a transaction of the store. All modules are pure.

Each checks the request against the cluster's state, and then writes. The control API calls them for single requests,
and releases for whole stacks. `manager/validation` has the checks that need no state.
"""
