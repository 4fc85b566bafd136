"""A lost quorum on hosts: the forced start, the revision bump, the joins and the abort."""
