"""Rehearse situations that are drawn from a seed: `python -m lab rehearse --random SEED`.

`situation` draws one, `members`, `faults` and `outside` build it on real hosts, `judge` and `messages` decide how it
ended, and `run` connects them.
"""
