"""Teams and users. A team owns stacks by their names, and a user has roles in teams.

Two checks are separate. The manager that receives a request knows the caller: `rights.py` says what a user may do, and
`visible.py` copies the part of the store that the user may see. The leader needs no caller: it checks the team's policy
and quota in each transaction, so they also bind admins and the cluster's own changes. The policy's rules are in
`manager/rules/team_rules.py`, because the orchestrator's automatic rollbacks obey them too.
"""
