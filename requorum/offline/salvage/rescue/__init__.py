"""Build a new database from the readable pages of damaged ones, and from the WAL. docs/design/rescue.md has the design.

`plan` is the entry point, and uses the other modules in this order:

1. `pages`, `buckets` and `tree` read each database, and `history` merges their records.
2. `anchors` finds the revisions that the WAL's entries made.
3. `replay` applies the entries to `keys` and `cluster_state`, with the help of `prediction` and `estimate`.
4. `outcome` decides what is kept of each key, and writes that with `bolt_writer`.
"""
