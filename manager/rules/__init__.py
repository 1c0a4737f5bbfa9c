"""The rules that several parts of the manager must apply alike, as pure functions on a view of the store.

They say whether a task works, which version has the clients, whether a successor may start first, where data binds a
task, and what a team may use. The orchestrators and the scheduler import no feature, so a feature's rule is here if
they need it. A rule with one user stays in that user's folder.
"""
