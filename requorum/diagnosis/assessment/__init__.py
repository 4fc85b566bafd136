"""Decide whose data is kept, and what each host has compared with that data.

The operator's flags include those that `diagnosis.remembered` recalls from an interrupted run. The choice then narrows:

1. `histories` groups the hosts whose members can run together. Usually there is only one group.
2. `selection` keeps one history. The later steps see the hosts of the other ones as empty.
3. `versions` keeps one version of the data, if the serving members of that history differ.
4. `hosts` finds the members that cannot continue with their data.
5. If a new cluster has to be forced, `verdict.survivor` chooses one of the remaining voters.
"""
