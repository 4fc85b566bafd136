"""What a run has on every deployment: the verdict, the statement of data loss, and the executor of changes.

Its subpackages have the rules that deployments share for backups, snapshots, undeletes and Patroni.
"""
