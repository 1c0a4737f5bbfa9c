"""The last day of each service and node, with one point for each minute.

The leader measures (`recorder`), computes the points (`points`), and sends them to all managers (`copies`), each of
which has a file (`database`). The Raft log takes no part. A manager misses the minutes in which it was down, so a
reader merges the copies of all.
"""
