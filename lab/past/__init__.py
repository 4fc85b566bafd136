"""A cluster with a past, which has what a real cluster has and a new one lacks.

- An intermediate CA signs the certificates, and their files have the chain (`lab.pki`).
- It has users, roles and leases, Raft snapshots with a purged WAL, and a compacted history (`lab.past.history`).
- Requorum has recovered it once, and it has backups (`lab.past.hosts`, `lab.statefulset.past`).
- Another application's etcd runs beside it (`lab.past.other_etcd`, `lab.statefulset.past`).
"""
